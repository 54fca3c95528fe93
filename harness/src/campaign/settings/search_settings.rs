//! Applies the table `[search]` of a campaign file to its cells.

use temblor_checkers::options::Options;

use super::cells::Cell;
use super::file::{CampaignFile, Scenario};
use crate::config::diagnostic::Mistake;
use crate::config::options::parse_concurrency;
use crate::config::search::Search;
use crate::runner::sources::generator;

/// Applies `[search]`, `[[expected]]` and `fail-unexercised` to a cell.
pub(crate) fn configure(cell: &mut Cell, file: &CampaignFile, scenario: &Scenario) -> Result<(), Mistake> {
    cell.system.expected = file.expected.iter().map(|entry| entry.get_ref().clone()).collect();
    cell.fails_unexercised = file.fail_unexercised;
    let Some(spanned) = &file.search else {
        // Without a search, a real system's runs only need a length with room for their scenes.
        if cell.system.real().is_some() {
            let wishes = cell.plan_options(0).map_err(|error| Mistake { message: error.to_string(), span: None })?;
            cell.wishes.length_us = generator::length_us(
                &cell.system,
                cell.system.node_names(*cell.nodes.start()),
                &wishes,
                scenario.time_limit,
            );
        }
        return Ok(());
    };

    let mut table = spanned.get_ref().clone();
    // If workloads take turns, a required property that only another one can exercise is left to that. A cell keeps
    // them all if none would remain.
    let feeds = |workload: &str, property: &str| {
        cell.system.clone().serving(workload).is_ok_and(|system| system.can_feed(property))
    };
    let is_for_another = |property: &str| {
        !cell.system.can_feed(property) && scenario.workloads.iter().any(|name| feeds(name.get_ref(), property))
    };
    if let Some(required) = table.require.as_mut().filter(|all| !all.iter().all(|property| is_for_another(property))) {
        required.retain(|property| !is_for_another(property));
    }
    cell.system
        .check_required(cell.executor, table.require.as_deref())
        .map_err(|error| Mistake::at(spanned, error.to_string()))?;

    let transactions = temblor_workloads::workloads::Transactions {
        keys: table.key_count.map(u32::from),
        writes_per_key: table.max_writes_per_key.map(u32::from),
        length_min: table.min_txn_length.map(|length| length.get().into()),
        length_max: table.max_txn_length.map(|length| length.get().into()),
        blind_writes: table.blind_writes,
    };
    if transactions.length_min.zip(transactions.length_max).is_some_and(|(least, most)| least > most) {
        return Err(Mistake::at(spanned, "min-txn-length is greater than max-txn-length"));
    }

    cell.wishes.latency = table.latency_dist;
    cell.wishes.requests = table.requests.map(u64::from);
    name_nodes(cell, &table.node_names, scenario).map_err(|why| Mistake::at(spanned, why))?;
    cell.system = cell.system.clone().with_transactions(transactions);
    cell.launch.in_machines |= table.machines;

    // A search only varies what the file leaves open.
    let varies_rate = scenario.rate.is_none() && table.requests.is_none();
    let varies_length = scenario.time_limit.is_none();
    let varies_latency = scenario.latency.is_none();
    let concurrency = scenario.concurrency.as_ref().and_then(|text| parse_concurrency(text.get_ref()).ok());
    let is_sized = !scenario.nodes.is_empty() || !table.node_names.is_empty();
    cell.search = Some(Search { table, concurrency, varies_rate, varies_length, varies_latency, is_sized });

    // A mistake in a drawn variant must not wait for the run that draws it.
    for choices in cell.system.real().map(|real| real.description.single_values(is_sized)).unwrap_or_default() {
        let varied = cell.with_choices(choices).map_err(|error| Mistake { message: error.to_string(), span: None })?;
        varied.system.check_size(usize::from(*varied.nodes.start())).map_err(|error| Mistake {
            message: format!("variant {}: {error}", varied.system.selection()),
            span: None,
        })?;
    }
    if cell.wishes.requests.is_some() || !spanned.get_ref().node_names.is_empty() {
        cell.plan(0, 0).map_err(|error| Mistake::at(spanned, error.to_string()))?;
    }

    // Check that the required properties can be judged. A description's own workload may bring its own checkers.
    let has_own_workload = cell.system.real().is_some_and(|real| !real.description.workload.is_empty());
    let judge = temblor_checkers::judge::Judge::new(None, &options(cell));
    match judge {
        Err(error) if !has_own_workload => Err(Mistake::at(spanned, error.to_string())),
        _ => Ok(()),
    }
}

/// Gives a cell as many nodes as there are names, if there are any.
fn name_nodes(cell: &mut Cell, names: &[String], scenario: &Scenario) -> Result<(), String> {
    let count = match names.len() {
        0 => return Ok(()),
        count @ ..=128 => count as u16,
        count => return Err(format!("node-names has {count} names; a cluster has at most 128 nodes")),
    };
    if !scenario.nodes.is_empty() && cell.nodes != (count..=count) {
        return Err(format!("node-names has {count} names, but a scenario has {}", cell.sizes()));
    }
    if !cell.has_user_program() && cell.system.real().is_none() {
        cell.system.simulated(names).map_err(|error| error.to_string())?;
    }
    cell.nodes = count..=count;
    generator::check_names(names)
}

/// How the runs of a cell are judged.
pub(crate) fn options(cell: &Cell) -> Options {
    Options {
        require: cell.search.as_ref().and_then(|search| search.table.require.clone()),
        implied: Vec::new(),
        fifo_gaps: cell.search.as_ref().and_then(|search| search.table.fifo_gaps),
        ..Options::default()
    }
}
