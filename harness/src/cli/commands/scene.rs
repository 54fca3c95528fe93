//! Draws a run without a violation: the whole run if it is short, and how it lost any property that was not promised.

use std::fs::File;

use anyhow::{Context, Result};
use temblor_checkers::verdict::{Judgement, Standing, Verdict, Witness};
use temblor_workloads::lectures::Scene;

use crate::host::terminal::Paint;
use crate::report::diagram::figure::{self, Figure, Focus};
use crate::report::diagram::text::Style;
use crate::report::diagram::{compose_story, evidence, story};
use crate::report::explanation::{drawing, headline, lines, picture};
use crate::report::violations::{Violation, diagram, frames};
use crate::store::history::{History, unpacked};

/// The diagram of a run without a violation; `None` if nothing happened that could be drawn. For a scene of the
/// lectures, it shows the property that the scene is about.
///
/// # Errors
/// The history or its trace can't be read.
pub(super) fn drawn(
    history: &History,
    verdict: &Verdict,
    scene: Option<&Scene>,
    style: Style,
) -> Result<Option<String>> {
    let lost = lost_properties(verdict).find(|(lost, _)| scene.is_none_or(|scene| lost.property == scene.loses));
    let focus = Focus {
        steps: scene.map_or(&[], |scene| scene.steps),
        lost: lost.map(|(_, witness)| witness),
        clocks: scene.is_some_and(|scene| scene.name == "logical-clocks"),
    };
    let figure = figure_of(history, focus)?.map(|Figure { diagram, bars }| drawing(&bars, &diagram, style));
    match (lost, figure) {
        (Some(lost), Some(figure)) => Ok(Some(format!("{}\n{figure}", explain_loss(lost, style)))),
        (Some(lost), None) => Ok(Some(format!(
            "{}{}",
            explain_loss(lost, style),
            picture(lost.1, &diagram(history, verdict, lost)?, style)
        ))),
        (None, Some(figure)) => Ok(Some(figure)),
        (None, None) => highlights(history, style),
    }
}

fn figure_of(history: &History, focus: Focus<'_>) -> Result<Option<Figure>> {
    let trace = history.trace().map(File::open).transpose()?;
    let trace = trace.as_ref().map(unpacked).transpose()?;
    figure::draw(history.bytes()?, trace, focus).with_context(|| history.failed())
}

/// Properties that did not hold, the weakest first, each with how it was lost.
fn lost_properties(verdict: &Verdict) -> impl Iterator<Item = Violation<'_>> {
    let lost = verdict.properties.iter().filter(|property| property.judgement == Judgement::Invalid);
    lost.filter_map(|property| Some((property, property.witnesses.first()?)))
}

/// How a property was lost, and why that is not a violation.
fn explain_loss((property, witness): Violation<'_>, style: Style) -> String {
    let why = match &property.standing {
        Standing::Promised => String::new(),
        Standing::NotInForce(why) => match why.strip_prefix("outside the model: ") {
            Some(faults) => format!("This is not a violation: the algorithm's model excludes such faults ({faults})."),
            None => format!("This is not a violation: the guarantee no longer applies, because {why}."),
        },
        Standing::NotPromised => {
            format!("This is not a violation: the algorithm does not guarantee {}.", property.property)
        }
    };
    // There is no earlier violation to blame.
    let witness = &Witness { consequence_of: None, ..witness.clone() };
    format!("{}{}", headline(&property.property, witness, style), lines(&why, "", style, Paint::Faint))
}

/// The highlights of a long run.
fn highlights(history: &History, style: Style) -> Result<Option<String>> {
    let Some(witness) = story::read(history.bytes()?).with_context(|| history.failed())? else {
        return Ok(None);
    };
    let evidence = evidence::read(history.bytes()?, &witness).with_context(|| history.failed())?;
    let frames = frames(history, &witness, &evidence)?;
    let diagram = compose_story(&witness, &evidence, &frames);
    let sentence = lines(&witness.sentence, "", style, Paint::Strong);
    if witness.messages.is_empty() {
        // Each change of the leader has its own cause, so no sentence names one.
        return Ok(Some(format!("{sentence}\n{}", drawing(&[], &diagram, style))));
    }
    Ok(Some(format!("{sentence}{}", picture(&witness, &diagram, style))))
}
