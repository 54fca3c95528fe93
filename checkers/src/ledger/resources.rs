//! Records the resources that locks guard: what clients loaded, and what they stored on that basis.

use std::collections::BTreeMap;

use serde_json::Value;

use super::messages::Id;
use super::requests::RecordedRequest;
use super::values::Values;
use crate::op::{Kind, Node};

/// A successful load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The line of the reply.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// The resource.
    pub key: Id,
    /// The loaded value; `None` for null, the initial one.
    pub value: Option<Id>,
}

/// A request to store a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Store {
    /// The request, or its completion if it has one.
    pub request: RecordedRequest,
    /// The resource.
    pub key: Id,
    /// The new value.
    pub value: Id,
    /// The client's load of the resource since its previous store, if any.
    pub base: Option<Load>,
}

/// All resources of a history.
#[derive(Default)]
pub(crate) struct Resources {
    /// The loads, in the order of the history.
    pub loads: Vec<Load>,
    /// The stores, by the line of their request.
    pub stores: BTreeMap<u64, Store>,
    /// Keys and values.
    pub values: Values,
    /// By client and resource: the load on which its next store is based.
    bases: BTreeMap<(u32, Id), Load>,
}

impl Resources {
    /// Records a client's load, or its reply.
    pub(crate) fn load(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind == Kind::Ok {
            let key = self.values.intern(&value["key"]);
            let loaded = &value["value"];
            let value = (!loaded.is_null()).then(|| self.values.intern(loaded));
            let load = Load { line: request.at.index, node: request.node, key, value };
            self.loads.push(load);
            self.bases.insert((request.client, key), load);
        }
    }

    /// Records a client's store, or its reply.
    pub(crate) fn store(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind == Kind::Invoke {
            let key = self.values.intern(&value["key"]);
            let value = self.values.intern(&value["value"]);
            let base = self.bases.remove(&(request.client, key));
            self.stores.insert(request.at.index, Store { request: *request, key, value, base });
        } else if let Some(store) = self.stores.get_mut(&request.asked.index) {
            store.request = *request;
        }
    }
}
