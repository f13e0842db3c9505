//! Asks one node for the figures of one machine in every way, shortly before the end.

use millpond_client::{
    http::{HttpError, escape},
    node::HttpClient,
};
use millpond_env::Env;
use serde_json::{Value, json};

use super::{WINDOW, token_of};
use crate::{
    company::{Second, second_of, tag},
    floor::{Floor, NodeAddresses, rollout},
    witness::plant::{LISTED, Look, Question, Refusal, Times, Vantage},
};

pub(super) struct Asker {
    pub site: String,
    pub machine: String,
    pub times: Times,
    pub vantage: Vantage,
    pub to: NodeAddresses,
}

impl Asker {
    pub async fn run(self, env: Env, floor: Floor) {
        let of_tenant = NodeAddresses { token: token_of(&self.site), ..self.to.clone() };
        let Some(admin) = rollout::client(&env, &self.to) else { return };
        let Some(of_tenant) = rollout::client(&env, &of_tenant) else { return };
        floor.until_last_look(&env).await;
        let mut look = Look {
            node: self.to.host.clone(),
            vantage: self.vantage,
            site: self.site.clone(),
            tenant: self.to.config.cloud.site(&self.site).tenant,
            machine: self.machine.clone(),
            times: self.times,
            asked: second_of(env.wall()),
            responses: Default::default(),
        };
        for question in self.questions() {
            let path = self.path(question);
            let is_of_tenant = matches!(question, Question::Promql | Question::SumForTenant | Question::AllSites);
            let client = if is_of_tenant && self.vantage == Vantage::Cloud { &of_tenant } else { &admin };
            let response = match question {
                Question::Export => export(client, &path).await,
                _ => client.get(&path).await,
            };
            if floor.is_closed() {
                break;
            }
            look.responses.insert(question, response.map_err(refusal));
        }
        floor.with_witness(|witness| witness.plants.looks.push(look));
    }

    fn questions(&self) -> Vec<Question> {
        let mut all = vec![Question::Newest];
        all.extend(LISTED.map(Question::List));
        all.extend([Question::Sum, Question::SumByPattern, Question::Export, Question::Window]);
        all.extend([tag::ENERGY, tag::PIECES, tag::SHIFT_PIECES].map(Question::Increase));
        if self.times.has_past() {
            all.push(Question::Report);
        }
        match self.vantage {
            Vantage::Own => all.push(Question::Promql),
            Vantage::OtherSite => {}
            Vantage::Cloud => all.extend([Question::Promql, Question::SumForTenant, Question::AllSites]),
        }
        all
    }

    fn path(&self, question: Question) -> String {
        let Asker { machine, times, .. } = self;
        let site = if self.vantage == Vantage::Own { String::new() } else { format!("&site={}", self.site) };
        let range = |start: Second, end: Second| format!("start={}&end={}", 1000 * start, 1000 * end);
        // No reading is at a border, where the ways differ on purpose. All plants have the same range.
        let start_ms = 1000 * (times.past_start.min(times.start - Times::ASKED_BEFORE)) - 1;
        let end_ms = 1000 * times.end - 1;
        let list = |device: &str, tag: &str| {
            format!("/v1/query?device_id={device}&metric={tag}&start={start_ms}&end={end_ms}")
        };
        let total =
            |device: &str, tag: &str, aggregate: &str| format!("{}&aggregate={aggregate}&step=1d", list(device, tag));
        match question {
            Question::List(tag) => list(machine, tag) + &site,
            Question::Export => list(machine, tag::ENERGY) + "&format=csv" + &site,
            Question::Sum | Question::SumForTenant => total(machine, tag::ENERGY, "sum") + &site,
            Question::SumByPattern => total(&format!("{machine}*"), tag::ENERGY, "sum") + &site,
            Question::Increase(tag) => total(machine, tag, "increase") + &site,
            Question::AllSites => total(&format!("{machine}*"), tag::PIECES, "increase"),
            Question::Window => {
                format!("/v1/windows/{WINDOW}?key={machine}&{}&limit=10000{site}", range(times.start, times.end))
            }
            Question::Report => format!("/v1/plant/report?{}{site}", range(times.past_start, times.past_end)),
            Question::Newest => format!("/v1/devices/{machine}/values?{}", site.trim_start_matches('&')),
            Question::Promql => {
                let site = if site.is_empty() { site } else { format!(",site=\"{}\"", self.site) };
                let query =
                    format!("sum_over_time({}{{device=\"{machine}\"{site}}}[{}ms])", tag::ENERGY, end_ms - start_ms);
                format!("/prometheus/api/v1/query?query={}&time={}", escape(&query), end_ms as f64 / 1000.0)
            }
        }
    }
}

/// A CSV file, in the form of a query's response without times.
async fn export(client: &HttpClient, path: &str) -> Result<Value, HttpError> {
    let mut lines = client.lines(path).await?;
    let mut points = Vec::new();
    while let Some(line) = lines.next().await? {
        let value = line.trim_end().split(',').nth(1).and_then(|cell| cell.parse::<f64>().ok());
        points.extend(value.filter(|_| !line.trim_end().ends_with(",bad")).map(|value| json!([0, value])));
    }
    Ok(json!({ "points": points, "warnings": lines.warnings }))
}

fn refusal(error: HttpError) -> Refusal {
    let status = match &error {
        HttpError::Refused { status, .. } => Some(status.as_u16()),
        _ => None,
    };
    Refusal { status, text: error.to_string() }
}
