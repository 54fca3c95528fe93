//! Installs the versions that the searches need.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use temblor::internal::RealSystem;

use crate::bugs::{Package, Source};

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The program of a package. One from conda-forge is installed below `scratch`, one from Debian by apt-get if it is missing.
pub(crate) fn installed(Package { program, version, source }: Package, scratch: &Path) -> Result<PathBuf> {
    let prefix = scratch.join(format!("{program}-{version}"));
    let (locate, mut command): (&dyn Fn() -> PathBuf, _) = match source {
        Source::Debian(packages) => {
            let mut command = Command::new("apt-get");
            command.args(["install", "-y", "--no-install-recommends"]).args(packages.split(' '));
            (&|| in_debian(Path::new("/"), program), command)
        }
        Source::CondaForge(package) => {
            let mut command = Command::new("micromamba");
            command.args(["create", "-y", "-c", "conda-forge", &format!("{package}={version}"), "-p"]).arg(&prefix);
            (&|| prefix.join("bin").join(program), command)
        }
        Source::Suite(suite, package) => {
            let mut command = Command::new("dpkg");
            command.arg("-x").arg(downloaded(suite, package, &prefix.join("apt"))?).arg(&prefix);
            (&|| in_debian(&prefix, program), command)
        }
        Source::Described(system) => return described(system, version),
    };
    if !locate().exists() {
        install(&mut command)?;
    }
    let file = locate();
    let said = Command::new(&file).arg("--version").output()?.stdout;
    of_version(file, &String::from_utf8_lossy(&said), version)
}

/// The main program of a bundled system. If anything is missing, the command that temblor suggests has to suffice.
fn described(system: &str, version: &str) -> Result<PathBuf> {
    let real = RealSystem::find(system, None)?.with_context(|| format!("{system} is not bundled"))?;
    if !real.missing().is_empty() {
        let words = real.description.install.replace("apt-get install", "apt-get install -y --no-install-recommends");
        let (program, arguments) = words.split_once(' ').with_context(|| format!("{system} has no `install`"))?;
        install(Command::new(program).args(arguments.split(' ')))?;
        ensure!(real.missing().is_empty(), "`{words}` did not install {}", real.missing().join(", "));
    }
    let file = real.first_program().with_context(|| format!("{system} has no `programs`"))?;
    of_version(file, real.identity()["version"].as_str().unwrap_or_default(), version)
}

/// A package of another suite, from the mirror that apt has for Debian. apt checks its signature, and keeps its lists in `folder`.
fn downloaded(suite: &str, package: &str, folder: &Path) -> Result<PathBuf> {
    let find = || {
        fs::read_dir(folder)
            .ok()?
            .flatten()
            .map(|file| file.path())
            .find(|file| file.extension() == Some("deb".as_ref()))
    };
    if let Some(file) = find() {
        return Ok(file);
    }
    let mirrors =
        Command::new("apt-get").args(["indextargets", "--format", "$(REPO_URI)", "Label: Debian"]).output()?;
    let mirrors = String::from_utf8(mirrors.stdout)?;
    let mirror = mirrors.lines().next().context("apt knows no mirror of Debian; run apt-get update")?;
    fs::create_dir_all(folder.join("lists/partial"))?;
    fs::write(
        folder.join("sources.list"),
        format!("deb [signed-by={KEYRING} target=Packages] {mirror} {suite} main\n"),
    )?;
    let places = [("Etc::SourceList", "sources.list"), ("State::Lists", "lists"), ("Cache", ".")];
    let options = places.map(|(key, name)| format!("-oDir::{key}={}", folder.join(name).display()));
    for words in [["update", "--error-on=any"], ["download", &format!("{package}/{suite}")]] {
        install(
            Command::new("apt-get").args(&options).arg("-oDir::Etc::SourceParts=-").args(words).current_dir(folder),
        )?;
    }
    find().with_context(|| format!("apt-get did not download {package}"))
}

fn install(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("failed to start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// The file, if what it said names this version.
fn of_version(file: PathBuf, said: &str, version: &str) -> Result<PathBuf> {
    // 10.11 stands for any 10.11.x, since Debian updates some packages.
    let fits = |word: &str| word.strip_prefix(version).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    let is_version = said.split(|c: char| !c.is_ascii_digit() && c != '.').any(fits);
    ensure!(is_version, "{} is not version {version}: {said}", file.display());
    Ok(file)
}

fn in_debian(root: &Path, program: &str) -> PathBuf {
    let daemon = root.join("usr/sbin").join(program);
    if daemon.exists() { daemon } else { root.join("usr/bin").join(program) }
}
