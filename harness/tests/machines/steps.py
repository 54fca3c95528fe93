#!/usr/bin/env python3
"""Imitates GitHub or GitLab in the current folder, and prints each job's exit code: steps.py FILE WORD...

A word is a job, one job of a matrix (`shard:2`), or an event: `next-run`, `retry-tomorrow`, `no-source`, `archive=SHA256`,
`hide-caches`, `show-caches`, `start-without-cache`, or `NAME=VALUE` for a variable.
Each job has its own folder. Steps that need root are left out, and `cargo install` installs $PROGRAM.
"""

import itertools
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

PROJECT, ARTIFACTS, CACHE, SOURCE, TOOLS = (Path.cwd() / name for name in ("project", "artifacts", "cache", "source", "tools"))
# Like the real one, it needs a repository, and does not build what is installed.
CARGO = r"""#!/bin/sh -eu
while [ $# -gt 0 ]; do
  case $1 in --git) source=$2 ;; --rev) commit=$2 ;; --root) root=$2 ;; esac
  shift
done
git -C "${source#file://}" cat-file -e "${commit-HEAD}"
[ -x "$root/bin/temblor" ] && exit
mkdir -p "$root/bin"
printf '#!/bin/sh\nexec $CLOCK "$PROGRAM" "$@"\n' > "$root/bin/temblor"
chmod +x "$root/bin/temblor"
echo built temblor
"""
EVENT = Path.cwd() / "event.json"
# It has an entry while no cache can be read.
HIDDEN = []
CONTEXT = {
    "github.run_id": 30_000_000_001,
    "github.run_attempt": 1,
    "vars.TEMBLOR_SOURCE": f"file://{SOURCE}",
    "vars.TEMBLOR_REVISION": "",
    "vars.TEMBLOR_ARCHIVE": "",
    "vars.TEMBLOR_SHA256": "",
}


def github(workflow, name, only):
    job = workflow["jobs"][name]
    matrix = job.get("strategy", {}).get("matrix", {})
    for number, values in enumerate(itertools.product(*matrix.values()), 1):
        if only in ("", str(number)):
            known = CONTEXT | {f"matrix.{key}": value for key, value in zip(matrix, values)}
            env = all_filled(workflow.get("env", {}) | job.get("env", {}), known)
            known |= {f"env.{key}": value for key, value in env.items()}
            yield steps(job["steps"], known, env, fresh(f"{name}-{number}"))


def steps(listed, known, env, folder):
    """The exit code of the first step that failed; after it only those that always run do."""
    code, output = 0, folder.with_suffix(".output")
    for step in listed:
        if not is_due(step.get("if"), code, known) or "sudo " in step.get("run", ""):
            continue
        output.write_text("")
        if "run" in step:
            more = all_filled(step.get("env", {}), known) | {"GITHUB_OUTPUT": output}
            result = shell(filled(step["run"], known), env | more, folder)
        else:
            result = act(step["uses"], all_filled(step.get("with", {}), known), folder, output)
        code = code or result
        known |= dict(f"steps.{step.get('id')}.outputs.{line}".split("=", 1) for line in output.read_text().splitlines())
    return code


def is_due(condition, code, known):
    if condition == "always()":
        return True
    return code == 0 and (condition is None or known[condition.removesuffix(" != 'true'")] != "true")


def filled(text, known):
    return re.sub(r"\$\{\{\s*([\w.-]+)\s*\}\}", lambda found: str(known[found[1]]), str(text))


def all_filled(texts, known):
    return {key: filled(text, known) for key, text in texts.items()}


def act(action, given, folder, output):
    """Runs an action, in the version that is imitated, and returns its exit code."""
    if action == "actions/upload-artifact@v7":
        return upload(given, folder)
    if action == "actions/download-artifact@v8":
        return download(given, folder / given["path"])
    if action == "actions/checkout@v7":
        copy(PROJECT, folder, ".")
    elif action == "actions/cache/restore@v6" and HIDDEN:
        output.write_text("cache-hit=false")
    elif action == "actions/cache/restore@v6":
        exact = CACHE / given["key"]
        near = max(CACHE.glob(given.get("restore-keys", given["key"]) + "*"), default=exact)
        copy(exact if exact.exists() else near, folder, given["path"])
        output.write_text(f"cache-hit={exact.exists()}".lower())
    elif action != "actions/cache/save@v6":
        sys.exit(f"{action} is not imitated")
    elif not (CACHE / given["key"]).exists():
        copy(folder, CACHE / given["key"], given["path"])
    return 0


def copy(source, target, path):
    for found in source.glob(path) if "*" in str(path) else [source / path]:
        new = target / found.relative_to(source)
        if found.is_dir():
            shutil.copytree(found, new, dirs_exist_ok=True, symlinks=True)
        elif found.exists():
            new.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(found, new)


def upload(given, folder):
    """Keeps only the bytes of visible files, named from the first wildcard on. Refuses some characters, and a name in use."""
    artifact = ARTIFACTS / given["name"]
    root = folder.joinpath(*itertools.takewhile(lambda part: "*" not in part, Path(given["path"]).parts))
    root = root.parent if root.is_file() else root
    files = [path for found in folder.glob(given["path"]) for path in (found, *found.rglob("*")) if path.is_file()]
    if given.get("include-hidden-files") != "True":
        files = [path for path in files if "/." not in f"/{path.relative_to(folder)}"]
    names = [path.relative_to(root) for path in files]
    if given.get("overwrite") == "True":
        shutil.rmtree(artifact, ignore_errors=True)
    if artifact.exists() or any(re.search(r'[":<>|*?\r\n]', str(name)) for name in (artifact.name, *names)):
        print(f"the artifact {artifact.name} exists, or has a forbidden name: {names}")
        return 1
    for name in names:
        (artifact / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(root / name, artifact / name)
        (artifact / name).chmod(0o644)
    return 0


def download(given, path):
    """A single artifact gets no folder of its own, even if a pattern found it."""
    found = list(ARTIFACTS.glob(given.get("name", given.get("pattern", "*"))))
    for artifact in found:
        copy(artifact, path if len(found) == 1 or given.get("merge-multiple") == "True" else path / artifact.name, ".")
    return int("name" in given and not found)


def gitlab(pipeline, name, only):
    job = pipeline[name]
    count = job.get("parallel", 1)
    env = {"CI_NODE_TOTAL": count, "CI_PIPELINE_ID": CONTEXT["github.run_id"]}
    env |= {key.removeprefix("vars."): value for key, value in CONTEXT.items() if key.startswith("vars.")}
    for number in [int(only)] if only else range(1, count + 1):
        yield gitlab_job(job, env | {"CI_NODE_INDEX": number}, fresh(f"{name}-{number}"))


def gitlab_job(job, env, folder):
    caches = job["cache"] if isinstance(job["cache"], list) else [job["cache"]]
    copy(PROJECT, folder, ".")
    for cache in caches:
        if cache.get("policy") != "push" and not HIDDEN:
            copy(CACHE / cache["key"], folder, ".")
    for needed in job.get("needs", []):
        for artifact in ARTIFACTS.glob(f"{needed}-[0-9]*"):
            copy(artifact, folder, ".")
    code = shell("\n".join(job["script"]), env, folder)
    shell("\n".join(job.get("after_script", [])), env, folder)
    pushed = [(cache, CACHE / cache["key"]) for cache in caches if cache.get("policy") != "pull"]
    for rule, target in [*pushed, (job["artifacts"], ARTIFACTS / folder.name)]:
        if code == 0 or rule.get("when") == "always":
            shutil.rmtree(target, ignore_errors=True)
            for found in itertools.chain.from_iterable(map(folder.glob, rule["paths"])):
                copy(folder, target, found.relative_to(folder))
    return code


def shell(script, env, folder):
    print(f"$ {script}", flush=True)
    env = {**os.environ, **{key: str(value) for key, value in env.items()}}
    return subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=folder, env=env, check=False).returncode


def fresh(name):
    folder = Path.cwd() / "jobs" / name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    return folder


def prepare():
    SOURCE.mkdir()
    shell("git init -q; git -c user.name=test -c user.email= commit -q --no-gpg-sign --allow-empty -m first", {}, SOURCE)
    TOOLS.mkdir()
    (TOOLS / "cargo").write_text(CARGO)
    (TOOLS / "cargo").chmod(0o755)
    os.environ.update(GITHUB_RUN_NUMBER="1", GITHUB_EVENT_PATH=str(EVENT))
    os.environ["PATH"] = f"{TOOLS}:{os.environ['PATH']}"


def main():
    workflow = yaml.safe_load(Path(sys.argv[1]).read_text())
    run = github if "jobs" in workflow else gitlab
    prepare()
    outcomes = {}
    for word in sys.argv[2:]:
        print("==", word, flush=True)
        if word == "next-run":
            CONTEXT["github.run_id"] += 1
            os.environ["GITHUB_RUN_NUMBER"] = str(int(os.environ["GITHUB_RUN_NUMBER"]) + 1)
            shutil.rmtree(ARTIFACTS, ignore_errors=True)
        elif word in ("hide-caches", "show-caches"):
            HIDDEN[:] = [word] * (word == "hide-caches")
        elif word == "retry-tomorrow":
            CONTEXT["github.run_attempt"] += 1
            os.environ["CLOCK"] = "faketime --exclude-monotonic tomorrow"
        elif word == "start-without-cache":
            EVENT.write_text('{"inputs": {"start-without-cache": "true"}}')
        elif word == "no-source":
            CONTEXT["vars.TEMBLOR_SOURCE"] = ""
        elif word.startswith("archive="):
            CONTEXT["vars.TEMBLOR_ARCHIVE"] = (Path.cwd() / "release.tar.gz").as_uri()
            CONTEXT["vars.TEMBLOR_SHA256"] = word.removeprefix("archive=")
        elif "=" in word:
            os.environ.update([word.split("=", 1)])
        else:
            name, _, only = word.partition(":")
            outcomes[name] = max(run(workflow, name, only))
    print("outcomes:", " ".join(f"{name}={code}" for name, code in outcomes.items()))


main()
