//! Connects the conductor with the call proxy.
//!
//! A call fault hits one remote call between the nodes of a real system, such as an HTTP request, instead of packets.
//! For that, the link between the two nodes must be diverted through a proxy that recognizes calls.
//!
//! `divert_links` runs once, `order_call` for each of the conductor's orders, and `read_remote_calls` whenever the
//! executor polls.
//!
//! They use only the executor's `network`, which runs the proxy.

use anyhow::{Context, Result};
use temblor_workloads::faults::Call;
use temblor_workloads::plan::Aim;

use super::descriptors::raise_open_file_limit;
use super::{Network, ProcessExecutor};
use crate::run::inputs::Input;
use crate::testbed::machines::calls::{CallNotice, CallOrder};

impl ProcessExecutor<'_> {
    /// Diverts the links that may get a call fault. Clients keep their connections, so this must precede the first
    /// start.
    pub(super) fn divert_links(&self) -> Result<()> {
        let (Network::Packets(network), Some(real)) = (&self.network, &self.setup.launch.real) else { return Ok(()) };
        // A user's script can request a call fault on any link, over the control `socket`. For that, the description
        // must list the fault (`Aim::split` drops its target), and no operator command may have its name.
        let scripts_may_request = self.socket.is_some()
            && real.description.actions().iter().all(|action| action.name != Call::NAME)
            && real.description.nemesis.iter().any(|name| Aim::split(name).0 == Call::NAME);
        // The plan can ask for all calls to be proxied and recorded, even without a fault.
        let records = self.setup.plan.surroundings.proxy_calls;
        let needs_all_links = records || scripts_may_request;
        let links = self.conductor.run().links_with_calls(needs_all_links);
        if links.is_empty() {
            return Ok(());
        }

        raise_open_file_limit()?;
        network.divert(&links, records).context("failed to start the call proxy")
    }

    /// Passes on an order for the call fault `id`. Without a working proxy, the fault ends at once with an error.
    pub(super) fn order_call(&mut self, id: u32, order: CallOrder) {
        let is_accepted = match &self.network {
            Network::Packets(network) => raise_open_file_limit().is_ok() && network.order_call(id, order).is_ok(),
            Network::Frames(_) => false,
        };
        if !is_accepted {
            self.report(Input::Call(CallNotice::Ended { id, hit: Err("the call proxy failed to start") }));
        }
    }

    /// Reports what the proxy has seen.
    pub(super) fn read_remote_calls(&mut self) {
        let Network::Packets(network) = &self.network else { return };
        for notice in network.call_notices() {
            self.report(Input::Call(notice));
        }
    }
}
