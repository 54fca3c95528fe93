//! Finds the service whose image has test commands for Antithesis. Those are the workload, and its entrypoint only waits for them.

use super::kinds::{Kind, is_test};
use super::project::{Project, Service};
use super::scripts::waits_for_ever;
use super::sources::Sources;
use super::texts::has_word;
use crate::systems::daemons::ANTITHESIS_TESTS;
use crate::testbed::images::Image;

/// The value of the label for such a service.
pub(super) const WORKLOAD: &str = "workload";

/// Marks the services that have such commands. One that is there only for them gets its kind.
pub(super) fn find(project: &mut Project, test: Option<&str>, sources: &Sources) {
    for service in &mut project.services {
        service.has_commands = has_commands(service, test, sources);
    }
    let rank = |service: &Service| {
        let mut others = project.services.iter().filter(|other| other.name != service.name);
        let is_apart = others.all(|other| other.image != service.image && !other.uses(service));
        let serves_nothing = is_apart && service.ports.is_empty() && project.services.len() > 1;
        let is_guessed = service.label.is_none() && service.off_profiles.is_none();
        [
            service.label.as_deref() == Some(WORKLOAD),
            test == Some(&service.name),
            is_guessed && is_test(project, service),
            is_guessed && serves_nothing,
        ]
    };
    let all = project.services.iter().enumerate().filter(|(_, of)| of.has_commands).map(|(at, of)| (rank(of), at));
    if let Some((_, at)) = all.max().filter(|(rank, _)| rank.contains(&true)) {
        project.services[at].kind = Kind::Workload;
    }
}

fn has_commands(service: &Service, test: Option<&str>, sources: &Sources) -> bool {
    if let Some(label) = service.label.as_deref().filter(|label| *label != "daemon") {
        return label == WORKLOAD;
    }
    // Only the image can tell what such a service does, and a run would fetch it anyway.
    let is_meant = test == Some(&service.name) || has_word(&service.name, "workload antithesis");
    let is_opaque = is_meant && (service.command.is_none() || waits_for_ever(service));
    let image = sources.open_image(&service.image).or_else(|| is_opaque.then(|| Image::open(&service.image).ok())?);
    match image {
        Some(image) => image.find(ANTITHESIS_TESTS).is_some_and(|folder| folder.is_dir()),
        None => {
            is_opaque
                && service
                    .texts()
                    .chain([&service.image])
                    .chain(&service.build)
                    .any(|text| has_word(text, "antithesis"))
        }
    }
}
