//! The process of one test.

use std::ffi::OsString;
use std::io::{self, Read, Seek};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs};

use libtest_mimic::Failed;
use nix::libc;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;

const FLAG: &str = "--run-trial=";

/// `PATH` for tests. It has Debian's servers, and Python itself: a version manager's shim takes eight times as long to start.
pub(super) static PATH: LazyLock<OsString> = LazyLock::new(|| {
    let mut folders = Vec::from_iter(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    if let Some(first) = folders.iter().position(|folder| folder.join("python3").is_file())
        && let Ok(output) = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output()
        && let Some(real) = Path::new(String::from_utf8_lossy(&output.stdout).trim()).parent()
    {
        folders.insert(first, real.to_owned());
    }
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    folders.extend(versions.map(|version| version.path().join("bin")).chain(["/usr/sbin".into()]));
    env::join_paths(folders).expect("they were in PATH, or are ours")
});

/// What a test cost. The kernel leaves out the CPU time of processes that die with their PID namespace.
#[derive(Clone, Copy)]
pub(super) struct Times {
    pub wall: Duration,
    pub cpu: Duration,
}

/// The position of the test that this process was started for, if any.
pub(super) fn assigned() -> Option<usize> {
    let position = env::args().nth(1)?.strip_prefix(FLAG)?.parse().ok()?;
    set_pdeathsig(Signal::SIGKILL).expect("a process can end with its parent");
    Some(position)
}

/// Runs the test at this position. A failure has its output.
pub(super) fn run(position: usize) -> io::Result<(Result<(), Failed>, Times)> {
    let (mut output, begun) = (tempfile::tempfile()?, Instant::now());
    let mut command = Command::new(env::current_exe()?);
    command.arg(format!("{FLAG}{position}")).env("PATH", &*PATH);
    // Every real run then also checks that its recorded inputs give its history.
    command.env("TEMBLOR_CHECK_INPUTS", "1");
    let (status, cpu) =
        wait(&command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?)?;
    let (times, mut text) = (Times { wall: begun.elapsed(), cpu }, Vec::new());
    output.rewind()?;
    output.read_to_end(&mut text)?;
    Ok((
        if status.success() { Ok(()) } else { Err(format!("{}({status})", String::from_utf8_lossy(&text)).into()) },
        times,
    ))
}

#[allow(unsafe_code, reason = "neither std nor nix has wait4")]
fn wait(child: &Child) -> io::Result<(ExitStatus, Duration)> {
    // SAFETY: `rusage` consists of integers.
    let (mut status, mut usage) = (0, unsafe { std::mem::zeroed::<libc::rusage>() });
    // SAFETY: both pointers are valid during the call.
    nix::errno::Errno::result(unsafe { libc::wait4(child.id().cast_signed(), &mut status, 0, &mut usage) })?;
    let time = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000);
    Ok((ExitStatus::from_raw(status), time(usage.ru_utime) + time(usage.ru_stime)))
}
