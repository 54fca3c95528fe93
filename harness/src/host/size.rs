//! Formats and parses sizes in bytes, such as `1.5 GB`.

/// The units of a size, and their bytes.
const UNITS: [(&str, u64); 5] =
    [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000), ("B", 1)];

/// Formats a size in bytes, such as `1.5 GB`.
pub(crate) fn shown(bytes: u64) -> String {
    let (unit, factor) = UNITS.into_iter().find(|(_, factor)| bytes >= *factor).unwrap_or(("B", 1));
    format!("{} {unit}", format!("{:.1}", bytes as f64 / factor as f64).trim_end_matches(".0"))
}

/// Parses a size such as `500MB`, `1.5 GB` or `2GiB`, in bytes.
pub(crate) fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let binary = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let (_, factor) = UNITS.into_iter().chain(binary).find(|(name, _)| name.eq_ignore_ascii_case(unit.trim()))?;
    Some((number.parse::<f64>().ok()? * factor as f64) as u64)
}
