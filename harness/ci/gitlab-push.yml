# Your program or service, tested on every push: include this from .gitlab-ci.yml, and replace the
# build command and the path of the campaign. A service needs a runner whose containers may create
# user namespaces (`privileged = true`).
variables:
  # Which temblor: a commit of its repository.
  TEMBLOR_REVISION: 178f7a17e003851603a30d9dd03bdc965cb4f645

temblor:
  stage: test
  image: rust:1
  timeout: 1h
  cache:
    # Built once, and again when TEMBLOR_REVISION changes.
    - key: temblor-$TEMBLOR_REVISION
      paths:
        - .temblor
    # What earlier campaigns found, which this one tries first.
    - key: temblor-regressions
      when: always
      paths:
        - regressions
  script:
    - >-
      test -x .temblor/bin/temblor || cargo install --locked
      --git https://github.com/temblor/temblor --rev "$TEMBLOR_REVISION" --root .temblor temblor
    # Your program, and its adapter if that has to be built.
    - sh build.sh
    - .temblor/bin/temblor campaign campaign.toml --seed-from date --regressions regressions
  artifacts:
    when: always
    expire_in: 30 days
    paths:
      - results/*-campaign-*
    reports:
      junit: results/*-campaign-*/junit.xml
