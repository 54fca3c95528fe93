//! Adds values to arguments whose types are public enums that can't get new variants.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{ArgMatches, Command, ValueEnum};

/// The values of such an enum.
pub(in crate::cli) fn released<T: ValueEnum + 'static>() -> impl Iterator<Item = PossibleValue> {
    T::value_variants().iter().filter_map(ValueEnum::to_possible_value)
}

/// Lets an argument take these values. Those that its enum lacks are parsed as `substitute`.
pub(in crate::cli) fn accept<T: ValueEnum + Send + Sync + 'static>(
    command: Command,
    id: &str,
    values: impl Iterator<Item = PossibleValue>,
    substitute: T,
) -> Command {
    let parser = PossibleValuesParser::new(values)
        .map(move |name| T::from_str(&name, false).unwrap_or_else(|_| substitute.clone()));
    command.mut_args(|arg| if arg.get_id() == id { arg.value_parser(parser.clone()) } else { arg })
}

/// The value of an argument as it was typed.
pub(in crate::cli) fn typed<'a>(flags: &'a ArgMatches, id: &str) -> Option<&'a str> {
    flags.get_raw(id)?.next()?.to_str()
}
