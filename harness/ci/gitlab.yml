# A campaign every night on GitLab, on four machines: include this from .gitlab-ci.yml, give the
# project a scheduled pipeline, and replace the build command and the path of the campaign. A service
# needs runners whose containers may create user namespaces (`privileged = true`).
variables:
  # Which temblor: a commit of its repository.
  TEMBLOR_REVISION: 178f7a17e003851603a30d9dd03bdc965cb4f645

# Built once, and again when TEMBLOR_REVISION changes.
temblor-install:
  stage: build
  image: rust:1
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  cache:
    key: temblor-$TEMBLOR_REVISION
    paths:
      - .temblor
  script:
    - >-
      test -x .temblor/bin/temblor || cargo install --locked
      --git https://github.com/temblor/temblor --rev "$TEMBLOR_REVISION" --root .temblor temblor
  artifacts:
    expire_in: 1 day
    paths:
      - .temblor/bin

temblor:
  stage: test
  image: rust:1
  needs: [temblor-install]
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  parallel: 4
  timeout: 1h
  # What earlier campaigns found, which this one tries first.
  cache:
    key: temblor-regressions
    policy: pull
    paths:
      - regressions
  script:
    # Your program, and its adapter if that has to be built.
    - sh build.sh
    - >-
      .temblor/bin/temblor campaign campaign.toml --seed-from date --regressions regressions
      --shard auto --out "results/$CI_NODE_INDEX"
  artifacts:
    when: always
    expire_in: 30 days
    paths:
      - results/*/*-campaign-*
      - regressions
    reports:
      junit: results/*/*-campaign-*/junit.xml

temblor-whole:
  stage: deploy
  image: rust:1
  needs: [temblor-install, temblor]
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
      when: always
  # What all shards found, for the next night.
  cache:
    key: temblor-regressions
    policy: push
    when: always
    paths:
      - regressions
  script:
    - .temblor/bin/temblor merge results/*/*-campaign-* --out whole
  artifacts:
    when: always
    expire_in: 90 days
    paths:
      - whole/*-campaign-*
