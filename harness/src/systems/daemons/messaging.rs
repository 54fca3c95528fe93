//! The keys of a description that say which messages its receivers owe: `subscriptions`, `redelivery` and `subscribes`.

use temblor_checkers::messaging::Messaging;

use super::Description;
use crate::config::diagnostic::Mistake;

impl Description {
    /// The rules for a run with these nodes. An entry for a node overrides that for its role.
    pub(crate) fn messaging(&self, nodes: &[String]) -> Messaging {
        let mut messaging = Messaging::default();
        messaging.subscriptions = self.subscriptions;
        messaging.redelivery = self.redelivery;

        for node in nodes {
            let of_role = self.role_of(node).and_then(|role| self.subscribes.get(self.roles[role].name.as_str()));
            if let Some(groups) = self.subscribes.get(node.as_str()).or(of_role) {
                messaging.subscribes.insert(node.clone(), groups.clone());
            }
        }
        messaging
    }

    pub(super) fn check_messaging(&self) -> Result<(), Mistake> {
        for promise in self.promises.values().flatten() {
            if let Some(why) = self.subscriptions.conflict(promise.get_ref()) {
                return Err(Mistake::at(promise, why));
            }
        }

        for key in self.subscribes.keys() {
            let name = key.get_ref();
            let number = name[name.trim_end_matches(|c: char| c.is_ascii_digit()).len()..].parse().unwrap_or(1);
            if !self.roles.iter().any(|role| role.name == *name || role.node(number) == *name) {
                return Err(Mistake::at(
                    key,
                    format!("`subscribes` names {name:?}, which is neither a role nor a node"),
                ));
            }
        }
        Ok(())
    }
}
