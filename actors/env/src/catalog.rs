//! Where metrics register: with the registry of a node, or with a [`Catalog`], from which the reference page is made.

use std::cell::RefCell;

use prometheus::{
    IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, Result, core::Collector, proto::MetricType,
};

pub trait Register {
    /// # Errors
    /// When the name is already registered.
    fn register(&self, metric: Box<dyn Collector>) -> Result<()>;
}

/// Each of these registers a metric and returns it. It fails when the name is malformed or already registered.
impl dyn Register + '_ {
    pub fn add<C: Collector + Clone + 'static>(&self, metric: C) -> Result<C> {
        self.register(Box::new(metric.clone())).map(|()| metric)
    }

    pub fn counter(&self, name: &str, help: &str) -> Result<IntCounter> {
        self.add(IntCounter::new(name, help)?)
    }

    pub fn gauge(&self, name: &str, help: &str) -> Result<IntGauge> {
        self.add(IntGauge::new(name, help)?)
    }

    pub fn counters(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec> {
        self.add(IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    pub fn gauges(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntGaugeVec> {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels)?)
    }
}

impl Register for Registry {
    fn register(&self, metric: Box<dyn Collector>) -> Result<()> {
        Registry::register(self, metric)
    }
}

/// Descriptions of metrics, in the order in which they registered.
#[derive(Debug, Default)]
pub struct Catalog(RefCell<Vec<Described>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub name: String,
    /// `counter`, `gauge` or `histogram`.
    pub kind: &'static str,
    pub labels: Vec<String>,
    pub help: String,
}

impl Register for Catalog {
    fn register(&self, metric: Box<dyn Collector>) -> Result<()> {
        for (description, family) in metric.desc().into_iter().zip(metric.collect()) {
            self.0.borrow_mut().push(Described {
                name: description.fq_name.clone(),
                kind: match family.get_field_type() {
                    MetricType::COUNTER => "counter",
                    MetricType::GAUGE => "gauge",
                    MetricType::HISTOGRAM => "histogram",
                    _ => "other",
                },
                labels: description.variable_labels.clone(),
                help: description.help.clone(),
            });
        }
        Ok(())
    }
}

impl Catalog {
    /// A table in Markdown.
    pub fn table(&self) -> String {
        let row = |metric: &Described| {
            let labels: String = metric.labels.iter().map(|label| format!(", `{label}`")).collect();
            let help = metric.help.trim_end_matches('.').replace('|', "\\|");
            format!("| `{}` | {}{labels} | {help} |\n", metric.name, metric.kind)
        };
        "| name | kind, labels | means |\n|---|---|---|\n".to_owned()
            + &self.0.borrow().iter().map(row).collect::<String>()
    }
}
