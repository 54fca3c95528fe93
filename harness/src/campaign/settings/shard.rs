//! Shards: the part of a campaign's runs that this host makes.
//!
//! Runs are dealt to the shards in turn, and a run's plan depends only on the campaign and on its number. So any number
//! of shards makes the same runs, and a lost shard can be repeated alone.

use anyhow::Result;

use crate::host::exit::usage;

/// The most shards of a campaign.
const SHARDS_MAX: u64 = 100_000;

/// One part of a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) struct Shard {
    /// The shard's number, from 1.
    pub number: u64,
    /// The number of shards.
    pub of: u64,
}

/// The whole campaign as a single shard.
impl Default for Shard {
    fn default() -> Self {
        Self { number: 1, of: 1 }
    }
}

/// A CI service or batch system that puts the shard's number into environment variables.
struct CiEnvironment {
    name: &'static str,
    /// The variable with the shard's index.
    number: &'static str,
    /// The index of the first shard, or the variable that has it.
    first_index: FirstIndex,
    /// The variable with the number of shards.
    of: &'static [&'static str],
}

enum FirstIndex {
    Is(u64),
    Variable(&'static str),
}

const CI_ENVIRONMENTS: &[CiEnvironment] = &[
    CiEnvironment { name: "GitLab", number: "CI_NODE_INDEX", first_index: FirstIndex::Is(1), of: &["CI_NODE_TOTAL"] },
    CiEnvironment {
        name: "a Kubernetes indexed Job",
        number: "JOB_COMPLETION_INDEX",
        first_index: FirstIndex::Is(0),
        of: &["SHARD_TOTAL"],
    },
    CiEnvironment {
        name: "a Slurm array job",
        number: "SLURM_ARRAY_TASK_ID",
        first_index: FirstIndex::Variable("SLURM_ARRAY_TASK_MIN"),
        of: &["SLURM_ARRAY_TASK_COUNT"],
    },
    CiEnvironment {
        name: "GNU parallel",
        number: "PARALLEL_SEQ",
        first_index: FirstIndex::Is(1),
        of: &["SHARD_TOTAL"],
    },
];

impl Shard {
    /// Parses `2/7`, or `auto` for the numbers in the environment.
    ///
    /// # Errors
    /// The text has neither form, or the environment variables are missing or invalid.
    pub(crate) fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        if text == "auto" {
            return Self::of_environment(variable);
        }
        let numbers = text.split_once('/').and_then(|(number, of)| Some((number.parse().ok()?, of.parse().ok()?)));
        match numbers {
            Some((number, of)) if (Self { number, of }).is_sound() => Ok(Self { number, of }),
            Some((number, of)) => {
                Err(usage(format!("--shard {number}/{of}: in i/n, i must be from 1 to n, and n at most {SHARDS_MAX}")))
            }
            None => Err(usage(format!("--shard {text}: expected i/n, such as 2/7, or auto"))),
        }
    }

    fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let Some(environment) = CI_ENVIRONMENTS.iter().find(|environment| variable(environment.number).is_some())
        else {
            let known: Vec<&str> = CI_ENVIRONMENTS.iter().map(|environment| environment.number).collect();
            return Err(usage(format!("--shard auto: none of {} is set; use --shard i/n", known.join(", "))));
        };
        let number_of = |name: &str| -> Result<u64> {
            let text = variable(name).ok_or_else(|| {
                usage(format!("--shard auto: {} gives {}, but {name} is not set", environment.name, environment.number))
            })?;
            text.parse().map_err(|_| usage(format!("--shard auto: {name} is {text:?}, not a number")))
        };

        let first_index = match environment.first_index {
            FirstIndex::Is(first_index) => first_index,
            FirstIndex::Variable(name) => number_of(name)?,
        };
        let index = number_of(environment.number)?;
        let of = number_of(environment.of[0])?;
        let number = index.checked_sub(first_index).map(|number| number + 1);
        match number {
            Some(number) if (Self { number, of }).is_sound() => Ok(Self { number, of }),
            _ => Err(usage(format!(
                "--shard auto: {} is {index} and {} is {of}, but numbers go from {first_index} to the number of shards",
                environment.number, environment.of[0]
            ))),
        }
    }

    /// Whether the numbers are valid; those from a file may not be.
    pub(crate) fn is_sound(self) -> bool {
        self.of <= SHARDS_MAX && (1..=self.of).contains(&self.number)
    }

    /// The number of runs in this shard, out of a total.
    pub(crate) fn share(self, runs: u64) -> u64 {
        runs / self.of + u64::from(runs % self.of >= self.number)
    }

    /// Whether the shard has any run of the cell at this position, in a campaign with this many cells.
    pub(crate) fn has_cell(self, cell_index: usize, cells: usize) -> bool {
        // The shard meets the cells that agree with it modulo the greatest common divisor of the two counts.
        let mut divisor = self.of;
        let mut rest = cells as u64;
        while rest > 0 {
            (divisor, rest) = (rest, divisor % rest);
        }
        cell_index as u64 % divisor == (self.number - 1) % divisor
    }

    /// Whether the run with this number, from 0, belongs to this shard.
    pub(crate) fn has(self, run_number: u64) -> bool {
        run_number % self.of == self.number - 1
    }
}

impl std::fmt::Display for Shard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

#[cfg(test)]
mod tests {
    use super::Shard;

    fn auto(variables: &[(&str, &str)]) -> Result<(u64, u64), String> {
        let variable =
            |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        Shard::parse("auto", variable).map(|shard| (shard.number, shard.of)).map_err(|error| error.to_string())
    }

    #[test]
    fn each_engine_counts_in_its_own_way() {
        assert_eq!(auto(&[("CI_NODE_INDEX", "3"), ("CI_NODE_TOTAL", "3")]), Ok((3, 3)));
        assert_eq!(auto(&[("JOB_COMPLETION_INDEX", "0"), ("SHARD_TOTAL", "4")]), Ok((1, 4)));
        let slurm = |id, min| {
            auto(&[("SLURM_ARRAY_TASK_ID", id), ("SLURM_ARRAY_TASK_MIN", min), ("SLURM_ARRAY_TASK_COUNT", "3")])
        };
        assert_eq!((slurm("0", "0"), slurm("7", "5")), (Ok((1, 3)), Ok((3, 3))));
        assert_eq!(auto(&[("PARALLEL_SEQ", "2"), ("SHARD_TOTAL", "2")]), Ok((2, 2)));
    }

    #[test]
    fn an_environment_that_makes_no_sense_is_refused_by_name() {
        assert!(auto(&[]).unwrap_err().contains("CI_NODE_INDEX"));
        assert!(auto(&[("CI_NODE_INDEX", "1")]).unwrap_err().contains("CI_NODE_TOTAL is not set"));
        assert!(auto(&[("CI_NODE_INDEX", "4"), ("CI_NODE_TOTAL", "3")]).unwrap_err().contains("numbers go from"));
        assert!(auto(&[("CI_NODE_INDEX", "0"), ("CI_NODE_TOTAL", "3")]).unwrap_err().contains("numbers go from"));
        assert!(auto(&[("PARALLEL_SEQ", "x"), ("SHARD_TOTAL", "3")]).unwrap_err().contains("not a number"));
    }

    #[test]
    fn every_run_is_of_one_shard() {
        for of in 1..8 {
            for run_number in 0..50 {
                let owners = (1..=of).filter(|number| Shard { number: *number, of }.has(run_number));
                assert_eq!(owners.count(), 1);
                let shares = (1..=of).map(|number| Shard { number, of }.share(run_number));
                assert_eq!(shares.sum::<u64>(), run_number);
            }
        }
        for text in ["0/3", "4/3", "1", "a/b", "1/0", "-1/2"] {
            assert!(Shard::parse(text, |_| None).is_err(), "{text}");
        }
    }
}
