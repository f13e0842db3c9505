//! The flags for aggregates, which `query` and `export` share.

#[derive(Debug, clap::Args)]
pub struct Steps {
    /// One value per step: count, sum, min, max, mean, first, last, time_mean, integral, time_in_state, at_start, changes, increase, stddev,
    /// median, or a percentile such as p95
    #[arg(long, requires = "step", value_name = "NAME")]
    aggregate: Option<String>,
    /// Length of a step, such as 30s, 5m, 8h, 1d or 1mo
    #[arg(long, requires = "aggregate", value_name = "DURATION")]
    step: Option<String>,
    /// Time zone of steps, and of times in CSV, such as Europe/Berlin or +01:00. Default: UTC
    #[arg(long, allow_hyphen_values = true, value_name = "ZONE")]
    tz: Option<String>,
    /// When a step begins: a local time of day such as 06:00, or `start`
    #[arg(long, requires = "step", value_name = "TIME")]
    origin: Option<String>,
    /// Value of steps that have none: null, previous, linear or a number
    #[arg(long, requires = "step", allow_negative_numbers = true, value_name = "HOW")]
    fill: Option<String>,
    /// Value between two readings for time_mean, integral and at_start: previous or linear. Default: previous
    #[arg(long, requires = "step", value_name = "HOW")]
    interpolation: Option<String>,
    /// How long a reading holds at most, such as 15m. Default: as the metric's meaning says
    #[arg(long, value_name = "DURATION")]
    max_gap: Option<String>,
    /// Include the last reading before the start
    #[arg(long, conflicts_with = "step")]
    previous: bool,
    /// In CSV, add the columns `known` and `doubts`
    #[arg(long, requires = "step")]
    certainty: bool,
}

impl Steps {
    /// Whether the values have the unit of the readings.
    pub fn keeps_unit(&self) -> bool {
        !matches!(self.aggregate.as_deref(), Some("count" | "changes" | "integral" | "time_in_state"))
    }

    /// The parameters of `/v1/query`.
    pub fn parameters(&self) -> Vec<(&'static str, Option<String>)> {
        vec![
            ("aggregate", self.aggregate.clone()),
            ("step", self.step.clone()),
            ("tz", self.tz.clone()),
            ("origin", self.origin.clone()),
            ("fill", self.fill.clone()),
            ("interpolation", self.interpolation.clone()),
            ("max_gap", self.max_gap.clone()),
            ("previous", self.previous.then(|| "true".to_owned())),
            ("certainty", self.certainty.then(|| "true".to_owned())),
        ]
    }
}
