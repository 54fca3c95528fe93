//! The network between machines, as the controller uses it: connects and disconnects machines, and begins and ends
//! faults.
//!
//! It does for packets what [`Proxy`](crate::testbed::proxy::Proxy) does for frames.

use std::cell::{OnceCell, RefCell};
use std::io;
use std::os::fd::OwnedFd;

use serde_json::{Value, json};
use temblor_workloads::plan::Kind;

use super::calls::{CallNotice, CallOrder, CallProxy};
use super::refusal::Refusal;
use super::router::Router;
use super::switch::{Losses, Switch, SwitchSettings};
use super::tap::NetworkServices;
use super::traffic::{ConnectionReport, Exchange};
use super::veth::{Namespace, Veth};
use crate::host::clock::RunClock;
use crate::testbed::proxy::{Awaited, FaultImpacts, LinkCounters};

/// The network between machines. It ends when this is dropped.
pub struct MachineNetwork {
    router: Router,
    /// The namespace with the router's ends of all veth pairs.
    router_namespace: Namespace,
    services: NetworkServices,
    /// The namespace of each machine; `None` while it is unplugged.
    namespaces: RefCell<Vec<Option<MachineNamespace>>>,
    clock: RunClock,
    /// The proxy for faults of single remote calls, once a run needs it.
    call_proxy: OnceCell<CallProxy>,
}

/// The network of one machine. It outlives the processes: a machine with a crashed daemon refuses connections, but is
/// not silent.
struct MachineNamespace {
    namespace: Namespace,
    /// Whether no process has run here yet.
    is_fresh: bool,
}

impl MachineNetwork {
    /// A network with all machines connected, but without processes. This takes some milliseconds per machine.
    ///
    /// # Errors
    /// The system refuses network namespaces.
    pub fn open(settings: SwitchSettings) -> Result<Self, Refusal> {
        Self::open_with(settings, None)
    }

    /// Like [`Self::open`], with the host names and the ports of a description.
    pub(crate) fn open_with(settings: SwitchSettings, services: Option<NetworkServices>) -> Result<Self, Refusal> {
        let services = services.unwrap_or_else(|| NetworkServices::of(&settings.names));
        let refused = |error| Refusal::of("create a network namespace", error);
        let router_namespace = Namespace::create().map_err(refused)?;
        let clock = settings.clock;
        let machines = settings.names.len();
        let router = Router::start(Switch::new(settings), clock).map_err(refused)?;
        let namespaces = RefCell::new((0..machines).map(|_| None).collect());
        let network = Self { router, router_namespace, services, namespaces, clock, call_proxy: OnceCell::new() };
        (0..machines).try_for_each(|machine| network.plug_in(machine, None)).map_err(refused)?;
        Ok(network)
    }

    /// Begins an incarnation of a machine. Returns the namespace for its processes, without any traces of earlier ones.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn begin_incarnation(&self, machine: usize) -> io::Result<Namespace> {
        if !self.namespaces.borrow()[machine].as_ref().is_some_and(|entry| entry.is_fresh) {
            self.plug_in(machine, None)?;
        }
        let mut namespaces = self.namespaces.borrow_mut();
        let entry = namespaces[machine].as_mut().expect("it is plugged in");
        entry.is_fresh = false;
        entry.namespace.another()
    }

    /// Restarts a machine with the empty namespace that its process has created.
    pub(crate) fn adopt(&self, machine: usize, namespace: &OwnedFd) -> io::Result<()> {
        self.plug_in(machine, Some(namespace))
    }

    /// Connects a machine to the router, in a new network namespace unless one is given.
    fn plug_in(&self, machine: usize, existing_namespace: Option<&OwnedFd>) -> io::Result<()> {
        let Veth { namespace, tap } =
            Veth::create_in(existing_namespace, machine, &self.router_namespace, &self.services)?;
        self.router.with(|switch| switch.plug(machine, Some(tap)));
        self.namespaces.borrow_mut()[machine] =
            Some(MachineNamespace { namespace, is_fresh: existing_namespace.is_none() });
        Ok(())
    }

    /// Connects one more machine for a launcher. Returns its namespace.
    pub(crate) fn plug_in_launcher(&self) -> io::Result<Namespace> {
        let Veth { namespace, tap } =
            Veth::create(self.namespaces.borrow().len(), &self.router_namespace, &self.services)?;
        self.router.with(|switch| switch.launcher = Some(tap.into()));
        Ok(namespace)
    }

    /// Disconnects a machine immediately, like a power failure: nobody gets the kernel's messages about the end of its
    /// processes.
    pub fn unplug(&self, machine: usize) {
        self.router.with(|switch| switch.plug(machine, None));
        self.namespaces.borrow_mut()[machine] = None;
    }

    /// Calls `f` in the network of a machine; sockets that it opens stay there.
    ///
    /// # Errors
    /// Those of `f`; or the machine is not plugged in.
    pub fn within<T: Send>(&self, machine: usize, f: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let namespaces = self.namespaces.borrow();
        namespaces[machine].as_ref().ok_or(io::ErrorKind::NotConnected)?.namespace.within(f)
    }

    /// Begins the link fault `id` immediately. `kind` must affect packets; `links` are the affected pairs.
    pub fn apply(&self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        self.router.with(|switch| switch.apply(id, kind, links));
    }

    /// Limits the fault `id` to these ports, before it begins.
    pub(crate) fn limit(&self, id: u32, ports: &[u16]) {
        self.router.with(|switch| switch.limit(id, ports));
    }

    /// Resets the connections on these links that the fault `id` is for.
    pub(crate) fn reset_for(&self, id: u32, links: &[(usize, usize)]) -> FaultImpacts {
        self.router.with(|switch| switch.reset_for(Some(id), links))
    }

    /// Ends the fault `id`. Its delayed packets continue. Returns its effects on each link.
    pub fn heal_fault(&self, id: u32) -> FaultImpacts {
        self.router.with(|switch| switch.heal_fault(id))
    }

    /// Resets every open connection on these links. Returns the effects on each link.
    pub fn reset(&self, links: &[(usize, usize)]) -> FaultImpacts {
        self.router.with(|switch| switch.reset_connections(links))
    }

    /// Calls `call` on the router's thread when this frame of temblor's own protocol arrives, even if a fault then
    /// drops it.
    pub(crate) fn watch(&self, frame: Awaited<'_>, call: impl FnOnce() + Send + 'static) {
        let Awaited { from, to, key, nth } = frame;
        self.router.with(|switch| {
            let link = switch.link_index(from, to);
            switch.sniffer.watch(link, key, nth, Box::new(call));
        });
    }

    /// Passes new connections on these links through the proxy, which may report all their calls.
    pub(crate) fn divert(&self, links: &[(usize, usize)], reports_all_calls: bool) -> io::Result<()> {
        if self.call_proxy.get().is_none() {
            let veths = (0..self.namespaces.borrow().len())
                .map(|machine| Veth::create(machine, &self.router_namespace, &NetworkServices::default()));
            let (proxy, diversion) = CallProxy::start(veths.collect::<io::Result<_>>()?, self.clock)?;
            self.call_proxy.get_or_init(|| proxy).registry().records = reports_all_calls;
            self.router.with(|switch| switch.diversion = Some(diversion));
        }
        self.router.with(|switch| switch.diversion.as_mut().expect("it was started").links.extend(links));
        Ok(())
    }

    /// Carries out an order for the fault of a call.
    pub(crate) fn order_call(&self, id: u32, order: CallOrder) -> io::Result<()> {
        if let CallOrder::Arm { links, .. } = &order {
            self.divert(links, false)?;
        }
        self.call_proxy.get().inspect(|proxy| proxy.registry().execute(id, order));
        Ok(())
    }

    /// Notifies the proxy, if there is one, that an adapter gets a request of this type.
    pub(crate) fn begin_operation(&self, kind: &str) {
        self.call_proxy.get().inspect(|proxy| proxy.registry().begin_operation(kind));
    }

    /// What the proxy has seen since the last call.
    pub(crate) fn call_notices(&self) -> Vec<CallNotice> {
        self.call_proxy.get().map(|proxy| proxy.registry().take_notices()).unwrap_or_default()
    }

    /// The use of each link since the last call.
    pub(crate) fn exchanges(&self) -> Vec<Exchange> {
        self.router.with(|switch| switch.traffic.get_or_insert_default().take())
    }

    /// What has happened to connections since the last call, if anything.
    pub(crate) fn report_connections(&self) -> Option<ConnectionReport> {
        self.router.with(Switch::report_connections)
    }

    /// What went over each link, by positions from and to.
    pub fn counters(&self) -> Vec<(usize, usize, LinkCounters)> {
        self.router.with(|switch| switch.counters().map(|(from, to, counters)| (from, to, counters.clone())).collect())
    }

    /// What went over the network, for `run.json`.
    pub(crate) fn facts(&self) -> Value {
        let mut sum = LinkCounters::default();
        let counters = self.counters();
        counters.iter().for_each(|(_, _, counters)| sum.merge(counters));
        let mut facts = json!(sum.facts(counters.len()));
        facts["lost_by_harness"] = json!(self.losses());
        facts
    }

    /// Packets that were lost without a fault.
    pub fn losses(&self) -> Losses {
        self.router.with(Switch::count_losses)
    }

    /// Writes the rest of the trace. Returns why that failed, if it did.
    pub fn finish(&self) -> Option<String> {
        self.router.with(Switch::finish_trace)
    }
}
