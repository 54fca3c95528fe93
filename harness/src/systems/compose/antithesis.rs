//! Finds the Compose service whose image has test commands for Antithesis. Those commands are the workload, and the
//! service's entrypoint only waits for them.

use super::host_files::HostFiles;
use super::kinds::is_test;
use super::project::Project;
use super::scripts::never_exits;
use super::service::{Service, ServiceKind, WORKLOAD};
use super::texts::has_listed_word;
use crate::systems::daemons::ANTITHESIS_TESTS;
use crate::testbed::images::Image;

/// Marks the services that have Antithesis test commands. If one service exists only for them, sets its kind.
pub(super) fn find(project: &mut Project, test: Option<&str>, host_files: &HostFiles) {
    for service in &mut project.services {
        service.has_antithesis_commands = has_antithesis_commands(service, test, host_files);
    }

    // The signs that a service exists only for its commands, the strongest first.
    let evidence = |service: &Service| {
        let mut others = project.services.iter().filter(|other| other.name != service.name);
        let is_unrelated = others.all(|other| other.image != service.image && !other.uses(service));
        let serves_nothing = is_unrelated && service.ports.is_empty() && project.services.len() > 1;
        let may_guess = service.label.is_none() && service.disabled_profiles.is_none();
        [
            service.label.as_deref() == Some(WORKLOAD),
            test == Some(&service.name),
            may_guess && is_test(project, service),
            may_guess && serves_nothing,
        ]
    };

    let candidates = project
        .services
        .iter()
        .enumerate()
        .filter(|(_, service)| service.has_antithesis_commands)
        .map(|(index, service)| (evidence(service), index));
    if let Some((_, index)) = candidates.max().filter(|(evidence, _)| evidence.contains(&true)) {
        project.services[index].kind = ServiceKind::AntithesisWorkload;
    }
}

fn has_antithesis_commands(service: &Service, test: Option<&str>, host_files: &HostFiles) -> bool {
    if let Some(label) = service.label.as_deref().filter(|label| *label != "daemon") {
        return label == WORKLOAD;
    }
    // Open a remote image only if the name suggests a workload and the command shows nothing. A run would fetch it
    // anyway.
    let is_named_as_workload = test == Some(&service.name) || has_listed_word(&service.name, "workload antithesis");
    let may_fetch_image = is_named_as_workload && (service.command.is_none() || never_exits(service));
    let image =
        host_files.open_image(&service.image).or_else(|| may_fetch_image.then(|| Image::open(&service.image).ok())?);

    match image {
        Some(image) => image.find(ANTITHESIS_TESTS).is_some_and(|folder| folder.is_dir()),
        None => {
            may_fetch_image
                && service
                    .texts()
                    .chain([&service.image])
                    .chain(&service.build)
                    .any(|text| has_listed_word(text, "antithesis"))
        }
    }
}
