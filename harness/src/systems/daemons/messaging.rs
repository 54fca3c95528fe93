//! The keys of a description that say which messages its receivers owe, such as `subscriptions` and `consumer-groups`.

use temblor_checkers::messaging::Messaging;

use super::Description;
use crate::config::diagnostic::Mistake;
use crate::host::text::listed;

impl Description {
    /// The rules for a run with these nodes. An entry for a node overrides that for its role.
    pub(crate) fn messaging(&self, nodes: &[String]) -> Messaging {
        let mut messaging = Messaging {
            subscriptions: self.subscriptions,
            redelivery: self.redelivery,
            wildcards: self.wildcards,
            routes: self.routes.clone(),
            restart_forgets: self.restart_forgets,
            ..Messaging::default()
        };

        let role_of = |node: &str| self.role_of(node).map(|role| self.roles[role].name.as_str());
        for node in nodes {
            let of_role = role_of(node).and_then(|role| self.subscribes.get(role));
            if let Some(filters) = self.subscribes.get(node.as_str()).or(of_role) {
                let number = &node[node.trim_end_matches(|c: char| c.is_ascii_digit()).len()..];
                let filled = filters.iter().map(|filter| filter.replace("{name}", node).replace("{number}", number));
                messaging.subscribes.insert(node.clone(), filled.collect());
            }
        }
        for role in &self.consumer_groups {
            let members = nodes.iter().filter(|node| role_of(node) == Some(role.get_ref()));
            messaging.consumer_groups.push(members.cloned().collect());
        }
        messaging
    }

    pub(super) fn check_messaging(&self) -> Result<(), Mistake> {
        let messaging = self.messaging(&[]);
        for promise in self.promises.values().flatten() {
            if let Some(why) = messaging.conflict(promise.get_ref()) {
                return Err(Mistake::at(promise, why));
            }
        }

        for (position, name) in self.consumer_groups.iter().enumerate() {
            if !self.roles.iter().any(|role| role.name == *name.get_ref()) {
                let roles = listed(self.roles.iter().map(|role| role.name.as_str()));
                return Err(Mistake::at(
                    name,
                    format!("`consumer-groups` takes names of roles; the roles are {roles}"),
                ));
            }
            if self.consumer_groups[..position].contains(name) {
                return Err(Mistake::at(name, "`consumer-groups` names this role twice"));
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
