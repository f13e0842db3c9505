//! A file with everything needed to replay a run that broke a promise, with the same program or a fixed one. It is
//! TOML, so that it can be read, shortened and edited by hand.

use serde::{Deserialize, Serialize};

use crate::{
    promise::Broken,
    rehearsal::Options,
    report::Report,
    scenario::{BadScenario, Injection, Scenario},
};

/// The format that this program writes and reads.
pub const FORMAT: u32 = 1;

/// Scenario, seed, and each fault as it was drawn.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TraceFile {
    pub format: u32,
    /// Version of the program that wrote it.
    pub program: String,
    pub seed: u64,
    /// The hash of the run, in hexadecimal.
    pub hash: String,
    pub broken: Vec<Broken>,
    /// Self-contained: the configurations of the nodes are inline.
    pub scenario: Scenario,
    /// In the order of time.
    #[serde(rename = "injection", default)]
    pub injections: Vec<Injection>,
}

/// Why a trace file cannot be used.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum BadTrace {
    /// Includes the position in the text.
    #[error("{0}")]
    Unreadable(String),
    #[error("it has format {0}, and this program reads format {FORMAT}")]
    Format(i64),
    #[error(transparent)]
    Scenario(#[from] BadScenario),
}

impl TraceFile {
    pub fn new(program: &str, report: &Report, scenario: Scenario, injections: Vec<Injection>) -> TraceFile {
        let (program, hash) = (program.to_owned(), report.hash.clone());
        TraceFile {
            format: FORMAT,
            program,
            seed: report.seed,
            hash,
            broken: report.broken.clone(),
            scenario,
            injections,
        }
    }

    /// # Errors
    /// When it is not a trace file, or has another format.
    pub fn parse(text: &str) -> Result<TraceFile, BadTrace> {
        let unreadable = |error: toml::de::Error| BadTrace::Unreadable(error.to_string());
        let table: toml::Table = millpond_core::toml_text::parse(text).map_err(unreadable)?;
        if let Some(format) = table.get("format").and_then(toml::Value::as_integer)
            && format != i64::from(FORMAT)
        {
            return Err(BadTrace::Format(format));
        }
        let file: TraceFile = millpond_core::toml_text::parse(text).map_err(unreadable)?;
        file.scenario.check()?;
        Ok(file)
    }

    /// # Errors
    /// When a number in it is too large for TOML (a seed of 2⁶³ or more).
    pub fn render(&self) -> Result<String, toml::ser::Error> {
        toml::to_string_pretty(self)
    }

    /// For a run with exactly these faults.
    pub fn options(&self) -> Options {
        Options { seed: self.seed, injections: Some(self.injections.clone()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        promise::Promise,
        scenario::{SHIPPED, timeline},
        world::World,
    };

    fn file(text: &str) -> TraceFile {
        let scenario = Scenario::parse(text).unwrap();
        let injections = timeline(&scenario, &mut World::new(3, 0.0).core().rng("faults"));
        let broken = vec![
            Broken { promise: Some(Promise::NothingLost), ..Broken::of_run("edge", "one \"reading\"\nis gone".into()) },
            Broken { subject: "message:0/7".parse().ok(), ..Broken::of_run("", "a panic".into()) },
        ];
        TraceFile { format: FORMAT, program: "1".into(), seed: 3, hash: "00ff".into(), broken, scenario, injections }
    }

    #[test]
    fn every_shipped_scenario_survives_the_way_through_a_file() {
        for shipped in SHIPPED {
            let file = file(shipped.text);
            let text = file.render().unwrap();
            assert_eq!(TraceFile::parse(&text).unwrap(), file, "{text}");
        }
    }

    #[test]
    fn a_file_of_another_format_or_with_an_impossible_scenario_is_refused() {
        let text = file(SHIPPED[1].text).render().unwrap();
        let later = text.replacen("format = 1", "format = 2\nnews = true", 1);
        assert_eq!(TraceFile::parse(&later), Err(BadTrace::Format(2)));
        let unknown = text.replacen("format = 1", "format = 1\nnews = true", 1);
        assert!(matches!(TraceFile::parse(&unknown), Err(BadTrace::Unreadable(why)) if why.contains("news")));
        let nobody = text.replacen("name = \"edge\"", "name = \"else\"", 1);
        assert!(matches!(TraceFile::parse(&nobody), Err(BadTrace::Scenario(BadScenario::Wrong { .. }))));
    }
}
