//! Tests which containment works here, because no list of kernel settings is complete.

use nix::unistd::getpid;

use super::error::Unavailable;
use super::mode::ContainmentMode;
use super::namespace::{self, Owner};
use super::outer::{self, ReaperKind};
use super::process;

/// Which features of containment work on this host. Each `Err` has the reason, as a fragment that fits "no namespace:
/// ...".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Whether a PID namespace works.
    pub namespace: Result<(), String>,
    /// Whether a guardian works.
    pub guardian: Result<(), String>,
    /// Whether an ordinary user can have a network namespace, in a new user namespace.
    pub network: Result<(), String>,
    /// Whether nodes can be prevented from sending signals to the controller and to each other.
    pub fence: Result<(), String>,
    /// Whether process descriptors work.
    pub pidfd: Result<(), String>,
}

impl Probe {
    /// The containment that [`ContainmentMode::Auto`] uses here.
    pub fn best(&self) -> ContainmentMode {
        match (&self.namespace, &self.guardian) {
            (Ok(()), _) => ContainmentMode::Namespace,
            (Err(_), Ok(())) => ContainmentMode::Guardian,
            (Err(_), Err(_)) => ContainmentMode::None,
        }
    }
}

/// Tests each containment with a controller that does nothing. This takes about a millisecond.
///
/// # Panics
/// If other threads exist, as [`contain`](super::contain) does.
pub fn probe() -> Probe {
    super::assert_single_threaded();
    let pidfd = process::open_pid(getpid()).map(drop);
    let namespace = try_containment(ReaperKind::namespace());
    let guardian = try_containment(ReaperKind::Guardian);
    let kind = if namespace.is_ok() { ReaperKind::namespace() } else { ReaperKind::Guardian };
    Probe {
        namespace,
        guardian,
        fence: try_signal_confinement(kind),
        network: namespace::try_network(Owner::current()).map_err(|reason| reason.0),
        pidfd: pidfd.map_err(|error| Unavailable::because("failed to open a pidfd", error).0),
    }
}

/// Tests whether Landlock can confine signals. The test runs as a controller would, because the permission may come
/// from the containment's user namespace.
fn try_signal_confinement(kind: ReaperKind) -> Result<(), String> {
    match outer::run(kind, &mut || u8::from(process::confine_own_signals().is_err())) {
        Ok(0) => Ok(()),
        _ => Err("Landlock can't block signals here: it needs Linux 6.12, and root or a user namespace".to_owned()),
    }
}

fn try_containment(kind: ReaperKind) -> Result<(), String> {
    match outer::run(kind, &mut || 0) {
        Ok(0) => Ok(()),
        Ok(code) => Err(format!("a trial controller process exited with code {code}")),
        Err(reason) => Err(reason.0),
    }
}
