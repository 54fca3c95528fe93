//! The services and networks of a Compose file, and the checks that need all of them.

use std::collections::BTreeSet;

use super::notes::{Level, Notes};
use super::service::{Condition, LABEL, Service};

/// A Compose file.
#[derive(Debug)]
pub(crate) struct Project {
    pub name: String,
    /// The services, sorted by name so that `n2` comes before `n10`.
    pub services: Vec<Service>,
    /// The Docker names of the project's networks, which are domains too.
    pub networks: Vec<String>,
    /// The fixed IPv4 subnets of the project's networks.
    pub subnets: Vec<String>,
    /// The variables that have no value.
    pub(super) unset: BTreeSet<String>,
}

impl Project {
    pub(crate) fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name)
    }

    /// Whether another service waits until this one is healthy.
    pub(crate) fn awaits_health(&self, service: &Service) -> bool {
        self.services.iter().any(|other| other.depends_on.get(&service.name) == Some(&Condition::Healthy))
    }

    /// Fails if a remaining service has a refused key or an invalid image name. Otherwise passes on their notes.
    pub(crate) fn check(&self, notes: &mut Notes) -> Result<(), String> {
        let mut refused = Vec::new();
        for service in &self.services {
            refused.extend(service.refused.iter().map(|key| format!("services.{}.{key}", service.name)));
        }
        if !refused.is_empty() {
            return Err(format!(
                "{}: nodes can't use the host's privileges, devices, sockets or namespaces. Remove the setting, or \
                 leave the service out with the label {LABEL}=nothing",
                refused.join("; ")
            ));
        }

        for service in &self.services {
            self.check_image_name(service)?;
            for (level, text) in &service.notes {
                notes.add(*level, &service.name, text);
            }
            if service.texts().any(|text| text.contains("host.docker.internal")) {
                let text =
                    "host.docker.internal does not resolve. If it refers to a node, use that node's name and port";
                notes.add(Level::ToDo, &service.name, text);
            }
        }
        Ok(())
    }

    /// Rejects an image name with a missing part, as an unset variable leaves in `redis:${TAG}`.
    fn check_image_name(&self, service: &Service) -> Result<(), String> {
        let image = &service.image;
        if image.is_empty() || image.starts_with('-') || image.ends_with([':', '/', '@']) || image.contains(":-") {
            let unset = String::from_iter(self.unset.iter().map(|name| format!(" --env {name}=VALUE")));
            let hint = if unset.is_empty() { unset } else { format!("; pass the missing variables:{unset}") };
            return Err(format!("services.{}.image: \"{image}\" is not a valid image name{hint}", service.name));
        }
        Ok(())
    }

    /// Turns `links` and `extra_hosts` into aliases.
    pub(super) fn resolve_aliases(&mut self) {
        for declaring in 0..self.services.len() {
            for (name, target) in std::mem::take(&mut self.services[declaring].aliases_for_others) {
                match self.services.iter().position(|other| other.name == target || other.addresses.contains(&target)) {
                    Some(at) => self.services[at].aliases.push(name),
                    None => self.services[declaring]
                        .drop_key(&format!("extra_hosts {name}"), "it does not refer to a service"),
                }
            }
        }
    }
}
