# A campaign every night on GitLab, on four machines: include this from .gitlab-ci.yml, give the
# project a scheduled pipeline, and replace the build command and the path of the campaign. A service
# needs runners whose containers may create user namespaces (`privileged = true`).
# That also gives them /dev/fuse, which disk faults need.
#
# Set the CI/CD variables TEMBLOR_SOURCE to the git URL of temblor and, optionally, TEMBLOR_REVISION
# to a commit. Or build an archive with package.sh, host it yourself, and set TEMBLOR_ARCHIVE to its
# URL and TEMBLOR_SHA256 to its checksum.

# Built once for each commit of temblor.
temblor-install:
  stage: build
  image: rust:1
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  cache:
    key: temblor-program
    when: always
    paths:
      - .temblor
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
  artifacts:
    expire_in: 30 days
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
  # Failures and search progress from earlier campaigns.
  cache:
    - key: temblor-regressions
      policy: pull
      paths:
        - regressions
    - key: temblor-nightly-learned
      policy: pull
      paths:
        - whole/*.learned.json
  script:
    # Build your program, and its adapter if necessary.
    - sh build.sh
    - mkdir -p "results/$CI_NODE_INDEX"
    - for file in whole/*.learned.json; do if [ -f "$file" ]; then cp "$file" "results/$CI_NODE_INDEX"; fi; done
    # The seed is new each night, and the same when a shard is repeated on another day.
    - >-
      .temblor/bin/temblor campaign campaign.toml --seed "$CI_PIPELINE_ID" --regressions regressions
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
  # What all shards found and learned, for the next night.
  cache:
    - key: temblor-regressions
      policy: push
      when: always
      paths:
        - regressions
    - key: temblor-nightly-learned
      policy: pull-push
      when: always
      paths:
        - whole/*.learned.json
  script:
    - .temblor/bin/temblor merge results/*/*-campaign-* --out whole
  artifacts:
    when: always
    expire_in: 90 days
    paths:
      - whole/*-campaign-*
      - regressions
