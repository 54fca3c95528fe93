//! The `probe` command of a daemon, which publishes one fresh message once the system has settled.

use std::io;
use std::path::{Path, absolute};

use toml::Spanned;

use super::containers::Placement;
use super::node_context::{CommandSpec, NodeContext};
use super::{MemberView, Membership, Process, RealSystem};
use crate::testbed::machines::{Program, seen_inside};

impl RealSystem {
    /// Builds the command that publishes the message `id` to `group`, on the node with this data directory. It runs
    /// where its daemon does, and with the same variables.
    pub(crate) fn probe_command(
        &self,
        daemon: &Process,
        (id, group): (&str, Option<&str>),
        (cluster, view): (Membership<'_>, &MemberView),
        data: &Path,
    ) -> io::Result<Program> {
        let node = &cluster.names[cluster.node];
        let data = absolute(data)?;
        let logs = data.parent().unwrap_or(Path::new("/"));
        let placeholders = self
            .placeholders(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &self.unpack(logs)?))
            .with("id", id)
            .with("group", group.unwrap_or_default());

        let container = daemon.image.as_ref().map(|_| Spanned::new(0..0, daemon.name.clone()));
        let spec = CommandSpec {
            environment: &daemon.environment,
            ..CommandSpec::once("probe", &daemon.probe, Placement::within(&container))
        };
        let context = NodeContext {
            real: self,
            node,
            data: &data,
            logs,
            placeholders: &placeholders,
            is_first: true,
            is_new: false,
        };
        context.program(&spec, self.client_environment(self.role(node), logs)?)
    }
}
