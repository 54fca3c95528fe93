//! The network between machines, for the harness: connects and disconnects machines, and begins and ends faults.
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
use crate::testbed::proxy::{Awaited, Bites, LinkCounters};

/// The network between machines. It ends when this is dropped.
pub struct MachineNetwork {
    router: Router,
    /// The namespace with the router's ends of all veth pairs.
    center: Namespace,
    services: NetworkServices,
    /// Where the machines are.
    places: RefCell<Vec<Option<Place>>>,
    clock: RunClock,
    calls: OnceCell<CallProxy>,
}

/// The network of one machine. It outlives the processes: a machine with a crashed daemon refuses connections, but is not
/// silent.
struct Place {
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

    /// The same with the host names and the ports of a description.
    pub(crate) fn open_with(settings: SwitchSettings, services: Option<NetworkServices>) -> Result<Self, Refusal> {
        let services = services.unwrap_or_else(|| NetworkServices::of(&settings.names));
        let refused = |error| Refusal::of("create a network namespace", error);
        let center = Namespace::create().map_err(refused)?;
        let (clock, machines) = (settings.clock, settings.names.len());
        let router = Router::start(Switch::new(settings), clock).map_err(refused)?;
        let places = RefCell::new((0..machines).map(|_| None).collect());
        let network = Self { router, center, services, places, clock, calls: OnceCell::new() };
        (0..machines).try_for_each(|machine| network.plug_in(machine, None)).map_err(refused)?;
        Ok(network)
    }

    /// Restarts a machine. Returns the namespace for its processes, without any traces of earlier ones.
    ///
    /// # Errors
    /// The system refuses it.
    pub fn begin_life(&self, machine: usize) -> io::Result<Namespace> {
        if !self.places.borrow()[machine].as_ref().is_some_and(|place| place.is_fresh) {
            self.plug_in(machine, None)?;
        }
        let mut places = self.places.borrow_mut();
        let place = places[machine].as_mut().expect("it is plugged in");
        place.is_fresh = false;
        place.namespace.another()
    }

    /// Restarts a machine with the empty namespace that its process has created.
    pub(crate) fn adopt(&self, machine: usize, namespace: &OwnedFd) -> io::Result<()> {
        self.plug_in(machine, Some(namespace))
    }

    fn plug_in(&self, machine: usize, given: Option<&OwnedFd>) -> io::Result<()> {
        let Veth { namespace, tap } = Veth::lay_in(given, machine, &self.center, &self.services)?;
        self.router.with(|board| board.plug(machine, Some(tap)));
        self.places.borrow_mut()[machine] = Some(Place { namespace, is_fresh: given.is_none() });
        Ok(())
    }

    /// Connects one more machine for a launcher. Returns its namespace.
    pub(crate) fn plug_in_launcher(&self) -> io::Result<Namespace> {
        let Veth { namespace, tap } = Veth::lay(self.places.borrow().len(), &self.center, &self.services)?;
        self.router.with(|board| board.launcher = Some(tap.into()));
        Ok(namespace)
    }

    /// Disconnects a machine immediately, like a power failure: nobody gets the kernel's messages about the end of its
    /// processes.
    pub fn unplug(&self, machine: usize) {
        self.router.with(|board| board.plug(machine, None));
        self.places.borrow_mut()[machine] = None;
    }

    /// Calls `f` in the network of a machine; sockets that it opens stay there.
    ///
    /// # Errors
    /// Those of `f`; or the machine is not plugged in.
    pub fn within<T: Send>(&self, machine: usize, f: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let places = self.places.borrow();
        places[machine].as_ref().ok_or(io::ErrorKind::NotConnected)?.namespace.within(f)
    }

    /// Begins the link fault `id` immediately. `kind` must affect packets; `links` are the affected pairs.
    pub fn apply(&self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        self.router.with(|board| board.apply(id, kind, links));
    }

    /// Limits the fault `id` to these ports, before it begins.
    pub(crate) fn limit(&self, id: u32, ports: &[u16]) {
        self.router.with(|board| board.limit(id, ports));
    }

    /// Resets the connections on these links that the fault `id` is for.
    pub(crate) fn reset_for(&self, id: u32, links: &[(usize, usize)]) -> Bites {
        self.router.with(|board| board.reset_for(Some(id), links))
    }

    /// Ends the fault `id`. Its delayed packets continue. Returns its effects on each link.
    pub fn lift(&self, id: u32) -> Bites {
        self.router.with(|board| board.lift(id))
    }

    /// Resets every open connection on these links. Returns the effects on each link.
    pub fn reset(&self, links: &[(usize, usize)]) -> Bites {
        self.router.with(|board| board.reset_connections(links))
    }

    /// Calls `call` on the router's thread when this frame of temblor's own protocol arrives, whatever its fate.
    pub fn watch(&self, frame: Awaited<'_>, call: impl FnOnce() + Send + 'static) {
        let Awaited { from, to, key, nth } = frame;
        self.router.with(|board| {
            let link = board.place(from, to);
            board.sniffer.watch(link, key, nth, Box::new(call));
        });
    }

    /// Passes new connections on these links through the proxy, which may report all their calls.
    pub(crate) fn divert(&self, links: &[(usize, usize)], records: bool) -> io::Result<()> {
        if self.calls.get().is_none() {
            let veths = (0..self.places.borrow().len())
                .map(|machine| Veth::lay(machine, &self.center, &NetworkServices::default()));
            let (proxy, diversion) = CallProxy::start(veths.collect::<io::Result<_>>()?, self.clock)?;
            self.calls.get_or_init(|| proxy).registry().records = records;
            self.router.with(|board| board.diversion = Some(diversion));
        }
        self.router.with(|board| board.diversion.as_mut().expect("it was started").links.extend(links));
        Ok(())
    }

    /// Carries out an order for the fault of a call.
    pub(crate) fn order_call(&self, id: u32, order: CallOrder) -> io::Result<()> {
        if let CallOrder::Arm { links, .. } = &order {
            self.divert(links, false)?;
        }
        self.calls.get().inspect(|proxy| proxy.registry().execute(id, order));
        Ok(())
    }

    /// Tells the proxy, if there is one, that an adapter gets a request of this type.
    pub(crate) fn begin_operation(&self, kind: &str) {
        self.calls.get().inspect(|proxy| proxy.registry().begin_operation(kind));
    }

    /// What the proxy has seen since the last time.
    pub(crate) fn call_notices(&self) -> Vec<CallNotice> {
        self.calls.get().map(|proxy| proxy.registry().take_notices()).unwrap_or_default()
    }

    /// The use of each link since the last call.
    pub(crate) fn exchanges(&self) -> Vec<Exchange> {
        self.router.with(|board| board.traffic.get_or_insert_default().take())
    }

    /// What has happened to connections since the last call, if anything.
    pub(crate) fn report_connections(&self) -> Option<ConnectionReport> {
        self.router.with(Switch::report_connections)
    }

    /// What went over each link, by positions from and to.
    pub fn counters(&self) -> Vec<(usize, usize, LinkCounters)> {
        self.router.with(|board| board.counters().map(|(from, to, counters)| (from, to, counters.clone())).collect())
    }

    /// What went over the network, for `run.json`.
    pub fn facts(&self) -> Value {
        let (mut sum, counters) = (LinkCounters::default(), self.counters());
        counters.iter().for_each(|(_, _, counters)| sum.merge(counters));
        let mut facts = json!(sum.facts(counters.len()));
        facts["lost_by_harness"] = json!(self.losses());
        facts
    }

    /// Packets that were lost without a fault.
    pub fn losses(&self) -> Losses {
        self.router.with(Switch::count_losses)
    }

    /// Writes the rest of the journal. Returns why that failed, if it did.
    pub fn finish(&self) -> Option<String> {
        self.router.with(Switch::finish_journal)
    }
}
