# Your program or service, tested on every push: include this from .gitlab-ci.yml, and replace the
# build command and the path of the campaign. A service needs a runner whose containers may create
# user namespaces (`privileged = true`).
# That also gives them /dev/fuse, which disk faults need.
#
# Set the CI/CD variables TEMBLOR_SOURCE to the git URL of temblor and, optionally, TEMBLOR_REVISION
# to a commit. Or build an archive with package.sh, host it yourself, and set TEMBLOR_ARCHIVE to its
# URL and TEMBLOR_SHA256 to its checksum.

temblor:
  stage: test
  image: rust:1
  timeout: 1h
  cache:
    # Built once for each commit of temblor.
    - key: temblor-program
      when: always
      paths:
        - .temblor
    # Failures from earlier campaigns, which are retried first.
    - key: temblor-regressions
      when: always
      paths:
        - regressions
    # The progress of earlier searches.
    - key: temblor-learned
      when: always
      paths:
        - results/*.learned.json
  script:
    - |
      if [ -n "${TEMBLOR_ARCHIVE:-}" ]; then
        curl -fsSL --retry 3 "$TEMBLOR_ARCHIVE" -o temblor.tar.gz
        echo "${TEMBLOR_SHA256:?set it to the checksum of the archive}  temblor.tar.gz" | sha256sum --check
        mkdir -p .temblor/bin
        tar -xzf temblor.tar.gz -C .temblor/bin --strip-components=1 "temblor-$(uname -m)-linux/temblor"
      else
        cargo install --locked --git "${TEMBLOR_SOURCE:?set it to the git URL of temblor, or set TEMBLOR_ARCHIVE}" \
          ${TEMBLOR_REVISION:+--rev "$TEMBLOR_REVISION"} --root .temblor temblor
      fi
    # Build your program, and its adapter if necessary.
    - sh build.sh
    - .temblor/bin/temblor campaign campaign.toml --seed-from date --regressions regressions
  artifacts:
    when: always
    expire_in: 30 days
    paths:
      - results/*-campaign-*
      - regressions
    reports:
      junit: results/*-campaign-*/junit.xml
