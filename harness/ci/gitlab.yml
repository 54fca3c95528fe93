# A campaign every night on GitLab, on four machines: include this from .gitlab-ci.yml, give the
# project a scheduled pipeline, and replace the build command and the path of the campaign. A service
# needs runners whose containers may create user namespaces (`privileged = true`).
# That also gives them /dev/fuse, which disk faults need. All runners must share a distributed cache.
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
    - key: temblor-program
      when: always
      paths:
        - .temblor
    - key: temblor-regressions
      policy: pull
      paths:
        - regressions
    # Shows the later jobs whether they get the same caches.
    - key: temblor-probe-$CI_PIPELINE_ID
      policy: push
      paths:
        - .temblor-probe
  script:
    - echo "$CI_PIPELINE_ID" "$(ls regressions/.cached 2>/dev/null)" > .temblor-probe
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
  # A campaign may take twice its `time`. The script ends first, because a job that times out uploads nothing.
  timeout: 2h
  variables:
    RUNNER_SCRIPT_TIMEOUT: 110m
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
    - key: temblor-probe-$CI_PIPELINE_ID
      policy: pull
      paths:
        - .temblor-probe
  script:
    - |
      if ! grep -qsx -e "$CI_PIPELINE_ID " -e "$CI_PIPELINE_ID $(ls regressions/.cached 2>/dev/null)" .temblor-probe; then
        echo "ERROR: this runner did not get the same caches as temblor-install. Set up a distributed cache, or one /cache for all jobs."
        rm -rf regressions  # or it would replace the cache
        exit 1
      fi
    # Build your program, and its adapter if necessary.
    - sh build.sh
    - mkdir -p "results/$CI_NODE_INDEX"
    - for file in whole/*.learned.json; do if [ -f "$file" ]; then cp "$file" "results/$CI_NODE_INDEX"; fi; done
    # The seed is new each night, and the same when a shard is repeated on another day.
    - >-
      .temblor/bin/temblor campaign campaign.toml --seed "$CI_PIPELINE_ID" --regressions regressions
      --shard auto --out "results/$CI_NODE_INDEX"
  # By default an artifact may have 100 MB. The largest runs go first; the regressions have their plans.
  after_script:
    - |
      du -sk results/*/*-campaign-*/runs/* 2>/dev/null | sort -rn | cut -f2- | while read -r run; do
        if [ "$(du -skc results/*/*-campaign-* regressions 2>/dev/null | tail -n 1 | cut -f1)" -gt "${ARTIFACT_KB:-95000}" ]; then
          echo "WARNING: $run does not fit into the artifact"
          rm -rf "$run"
        fi
      done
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
  resource_group: temblor-nightly
  # What all nights have found and learned, for the next one. It stays, whatever has become of the shards.
  cache:
    - key: temblor-regressions
      policy: pull-push
      when: always
      paths:
        - regressions
    - key: temblor-nightly-learned
      policy: pull-push
      when: always
      paths:
        - whole/*.learned.json
    - key: temblor-probe-$CI_PIPELINE_ID
      policy: pull
      paths:
        - .temblor-probe
  script:
    - |
      if ! grep -qsx -e "$CI_PIPELINE_ID " -e "$CI_PIPELINE_ID $(ls regressions/.cached 2>/dev/null)" .temblor-probe; then
        echo "ERROR: this runner did not get the same caches as temblor-install. Set up a distributed cache, or one /cache for all jobs."
        rm -rf regressions  # or it would replace the cache
        exit 1
      fi
    - |
      [ -f regressions/.cached ] || echo "WARNING: no regressions were cached. Unless this is the first run, commit those from the last artifact."
      mkdir -p regressions && touch regressions/.cached
    - .temblor/bin/temblor merge results/*/*-campaign-* --out whole
  # By default an artifact may have 100 MB. The largest runs go first; the regressions have their plans.
  after_script:
    - |
      du -sk whole/*-campaign-*/runs/* 2>/dev/null | sort -rn | cut -f2- | while read -r run; do
        if [ "$(du -skc whole/*-campaign-* regressions 2>/dev/null | tail -n 1 | cut -f1)" -gt "${ARTIFACT_KB:-95000}" ]; then
          echo "WARNING: $run does not fit into the artifact"
          rm -rf "$run"
        fi
      done
  artifacts:
    when: always
    expire_in: 90 days
    paths:
      - whole/*-campaign-*
      - regressions
