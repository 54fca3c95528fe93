//! Tests which containment works here, because no list of kernel settings is complete.

use nix::unistd::getpid;

use super::error::Unavailable;
use super::mode::ContainmentMode;
use super::namespace::{self, Owner};
use super::outer::{self, Shelter};
use super::process;

/// The results; each `Err` has the reason, as a fragment that fits "no namespace: ...".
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
    let (namespace, guardian) = (attempt(Shelter::namespace()), attempt(Shelter::Guardian));
    let shelter = if namespace.is_ok() { Shelter::namespace() } else { Shelter::Guardian };
    Probe {
        namespace,
        guardian,
        fence: fence(shelter),
        network: namespace::try_network(Owner::current()).map_err(|reason| reason.0),
        pidfd: pidfd.map_err(|error| Unavailable::because("failed to open a pidfd", error).0),
    }
}

/// Tests it at the place of a controller, because the permission may come from there.
fn fence(shelter: Shelter) -> Result<(), String> {
    match outer::run(shelter, &mut || u8::from(process::enter_fence().is_err())) {
        Ok(0) => Ok(()),
        _ => Err("Landlock can't block signals here: it needs Linux 6.12, and root or a user namespace".to_owned()),
    }
}

fn attempt(shelter: Shelter) -> Result<(), String> {
    match outer::run(shelter, &mut || 0) {
        Ok(0) => Ok(()),
        Ok(code) => Err(format!("a trial controller process exited with code {code}")),
        Err(reason) => Err(reason.0),
    }
}
