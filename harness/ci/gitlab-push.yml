# Your program or service, tested on every push: include this from .gitlab-ci.yml, and replace the
# build command and the path of the campaign. A service needs a runner whose containers may create
# user namespaces (`privileged = true`).
# That also gives them /dev/fuse, which disk faults need.
# With several runners, set up a distributed cache. Otherwise each has regressions of its own.
#
# Set the CI/CD variables TEMBLOR_SOURCE to the git URL of temblor and, optionally, TEMBLOR_REVISION
# to a commit. Or build an archive with package.sh, host it yourself, and set TEMBLOR_ARCHIVE to its
# URL and TEMBLOR_SHA256 to its checksum.

temblor:
  stage: test
  image: rust:1
  # A campaign may take twice its `time`. The script ends first, because a job that times out uploads nothing.
  timeout: 2h
  variables:
    RUNNER_SCRIPT_TIMEOUT: 110m
  # Two jobs at once would each save the regressions without those of the other.
  resource_group: temblor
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
    # Build your program, and its adapter if necessary.
    - sh build.sh
    - .temblor/bin/temblor campaign campaign.toml --seed-from date --regressions regressions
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
