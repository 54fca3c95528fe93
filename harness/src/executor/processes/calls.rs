//! Connects the conductor with the proxy for remote calls.

use anyhow::{Context, Result};
use temblor_workloads::faults::Call;
use temblor_workloads::plan::Aim;

use super::descriptors::provide_most;
use super::{Network, ProcessExecutor};
use crate::run::inputs::Input;
use crate::testbed::machines::calls::{CallNotice, CallOrder};

impl ProcessExecutor<'_> {
    /// Diverts the links that may get such a fault. Clients keep their connections, so that has to come before the first start.
    pub(super) fn divert_links(&self) -> Result<()> {
        let (Network::Packets(network), Some(real)) = (&self.network, &self.setup.launch.real) else { return Ok(()) };
        let is_named = self.socket.is_some()
            && real.description.features().actions.iter().all(|action| action.name != Call::NAME)
            && real.description.nemesis.iter().any(|name| Aim::split(name).0 == Call::NAME);
        let records = self.setup.plan.surroundings.proxy_calls;
        let links = self.conductor.links_with_calls(records || is_named);
        if links.is_empty() {
            return Ok(());
        }
        provide_most()?;
        network.divert(&links, records).context("failed to start the call proxy")
    }

    pub(super) fn order_call(&mut self, id: u32, order: CallOrder) {
        if !matches!(&self.network, Network::Packets(network) if provide_most().is_ok() && network.order_call(id, order).is_ok())
        {
            self.apply(Input::Call(CallNotice::Ended { id, hit: Err("the call proxy failed to start") }));
        }
    }

    /// Reports what the proxy has seen.
    pub(super) fn read_remote_calls(&mut self) {
        let Network::Packets(network) = &self.network else { return };
        network.call_notices().into_iter().for_each(|notice| self.apply(Input::Call(notice)));
    }
}
