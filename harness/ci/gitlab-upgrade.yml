# Your last release, upgraded to today's build, in scheduled pipelines: include this from
# .gitlab-ci.yml, and replace the build command in both places. The campaign upgrade.toml names the
# two programs: node = { bin = ".release/my-node", upgrade-to = "./my-node" }
# A service needs a runner whose containers may create user namespaces (`privileged = true`).
# That also gives them /dev/fuse, which disk faults need.
# With several runners, set up a distributed cache. Otherwise each has regressions of its own.
#
# Set the CI/CD variables TEMBLOR_SOURCE to the git URL of temblor and, optionally, TEMBLOR_REVISION
# to a commit. Or build an archive with package.sh, host it yourself, and set TEMBLOR_ARCHIVE to its
# URL and TEMBLOR_SHA256 to its checksum.

temblor-upgrade:
  stage: test
  image: rust:1
  # A campaign may take twice its `time`. The script ends first, because a job that times out uploads nothing.
  timeout: 2h
  resource_group: temblor-upgrade
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  variables:
    RUNNER_SCRIPT_TIMEOUT: 110m
    # With the tags.
    GIT_DEPTH: "0"
  cache:
    # Built once for each commit of temblor.
    - key: temblor-program
      when: always
      paths:
        - .temblor
    # Failures from earlier campaigns, which are retried first.
    - key: temblor-upgrade-regressions
      when: always
      paths:
        - regressions
    # The progress of earlier searches.
    - key: temblor-upgrade-learned
      when: always
      paths:
        - results/*.learned.json
  script:
    - |
      [ -f regressions/.cached ] || echo "WARNING: no regressions were cached. Unless this is the first run, commit those from the last artifact."
      mkdir -p regressions && touch regressions/.cached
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
    # The last release: the nearest tag in the history. Add --match 'v*' if you have other tags.
    - release=$(git describe --tags --abbrev=0)
    - git worktree add --force --detach .release "$release"
    - (cd .release && sh build.sh)
    # Today's build, and the adapter if that has to be built.
    - sh build.sh
    - .temblor/bin/temblor campaign upgrade.toml --seed "$CI_PIPELINE_ID" --regressions regressions
  # By default an artifact may have 100 MB. The largest runs go first; the regressions have their plans.
  after_script:
    - |
      du -sk results/*-campaign-*/runs/* 2>/dev/null | sort -rn | cut -f2- | while read -r run; do
        if [ "$(du -skc results/*-campaign-* regressions 2>/dev/null | tail -n 1 | cut -f1)" -gt "${ARTIFACT_KB:-95000}" ]; then
          echo "WARNING: $run does not fit into the artifact"
          rm -rf "$run"
        fi
      done
  artifacts:
    when: always
    expire_in: 30 days
    paths:
      - results/*-campaign-*
      - regressions
    reports:
      junit: results/*-campaign-*/junit.xml
