//! The HTTP server of the machines that are polled.

use std::{collections::BTreeMap, sync::Arc};

use millpond_env::{Env, Stream};
use serde_json::Value;
use tokio::io::AsyncWriteExt;

use crate::{
    company::{Machine, Second, second_of},
    floor::receiver::request,
    scenario::PlantSpec,
};

/// The site and the machine follow.
pub const URL: &str = "http://floor/";

/// By path, each with the time between its polls.
type Machines = BTreeMap<String, (Machine, Second)>;

pub(super) async fn serve(env: Env, plants: Vec<PlantSpec>, seed: u64) {
    let mut machines = Machines::new();
    for spec in plants {
        for machine in spec.plant(seed).machines() {
            machines.insert(format!("/{}/{}", spec.site, machine.name), (machine, spec.every_s()));
        }
    }
    let machines = Arc::new(machines);
    let Ok(mut listener) = env.net.listen(([0, 0, 0, 0], 80).into()).await else { return };
    while let Ok((stream, _)) = listener.accept().await {
        env.spawn(respond(env.clone(), machines.clone(), stream));
    }
}

async fn respond(env: Env, machines: Arc<Machines>, mut stream: Box<dyn Stream>) {
    let mut buffer = Vec::new();
    while let Some(request) = request(&mut stream, &mut buffer).await
        && let Some((machine, every)) = machines.get(&request.path)
    {
        let content = Value::from(machine.all_tags(second_of(env.wall()), *every)).to_string();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{content}", content.len());
        if stream.write_all(response.as_bytes()).await.is_err() {
            return;
        }
    }
}
