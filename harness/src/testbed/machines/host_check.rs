//! Tests whether nodes can have their own machines here by setting one up, because no list of kernel settings is
//! complete.

use std::env;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::sync::Arc;

use super::localhost::SharedLocalhost;
use super::refusal::Refusal;
use super::tap::NetworkServices;
use super::veth::{Namespace, Veth};
use crate::host::containment::{ContainmentMode, contain};

/// Sets up a machine that does nothing. This takes some ten milliseconds. This program must be temblor.
///
/// # Errors
/// The system refuses it.
pub(crate) fn examine() -> Result<(), Refusal> {
    let refused = |error| Refusal::of("create a network namespace", error);
    let router_namespace = Namespace::create().map_err(refused)?;
    let Veth { namespace, .. } = Veth::create(0, &router_namespace, &NetworkServices::default()).map_err(refused)?;
    let failed = |error| Refusal::of("start a process in a network namespace", error);
    let mut command = Command::new(env::current_exe().map_err(failed)?);
    command.arg("machine").stdin(Stdio::null()).stdout(Stdio::null());
    namespace.enclose(&mut command);
    let output = command.output().map_err(failed)?;
    if output.status.success() { Ok(()) } else { Err(Refusal::from_output(&String::from_utf8_lossy(&output.stderr))) }
}

/// Runs [`examine`] inside a containment, as in a run, because the permission may come from there.
///
/// # Errors
/// The system refuses it.
///
/// # Panics
/// If other threads exist, as [`contain`] does.
pub(crate) fn examine_contained() -> Result<(), Refusal> {
    try_contained(examine)
}

/// Sets up the network of a machine on a shared localhost.
pub(crate) fn examine_shared_localhost() -> Result<(), Refusal> {
    let services = NetworkServices { shared: Some(Arc::new(SharedLocalhost::new(1, false))), ..Default::default() };
    let veth = Namespace::create().and_then(|router_namespace| Veth::create(0, &router_namespace, &services));
    veth.map(drop).map_err(|error| Refusal::of("create a network namespace", error))
}

/// Runs a check inside a containment. There must be no other thread.
pub(crate) fn try_contained(examine: fn() -> Result<(), Refusal>) -> Result<(), Refusal> {
    let (mut parent_end, mut child_end) =
        UnixStream::pair().map_err(|error| Refusal::of("create a socket pair", error))?;
    let code = contain(ContainmentMode::Auto, move || match examine() {
        Ok(()) => 0,
        Err(refusal) => {
            // The caller is waiting.
            let _ = child_end.write_all(refusal.to_string().as_bytes());
            1
        }
    });
    let mut output = String::new();
    let _ = parent_end.read_to_string(&mut output);
    if code == 0 { Ok(()) } else { Err(Refusal::from_output(&output)) }
}
