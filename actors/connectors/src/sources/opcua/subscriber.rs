//! Subscribes to the variables of an OPC UA server, and calls its methods on command.
//!
//! Each connection has a new session. It subscribes first, then reads the history since the last stored value of each
//! variable, and then takes the changes that the history did not have.

use std::{convert::Infallible, sync::Arc};

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use millpond_core::{dead_letter::Reason, time::Span};
use millpond_query::Json;
use opcua_client::{DataChangeCallback, Session};
use opcua_types::{
    CallMethodRequest, DataValue, MonitoredItemCreateRequest, MonitoringMode, MonitoringParameters, TimestampsToReturn,
};
use serde_json::json;
use tokio::sync::mpsc;

use super::{
    Settings,
    history::Marks,
    nodes::{self, Variable},
    session, values,
};
use crate::{
    Node,
    sources::{
        commands::{Command, Commands},
        intake::Intake,
    },
    supervisor::{Connector, Status},
};

/// Maximum number of changes that wait in memory. Beyond that the source starts again, from the history.
const WAITING_MAX: usize = 200_000;
/// Changes of a variable that the server holds between two publishes.
const QUEUE: u32 = 1000;
const SAVE_EVERY: Span = Span::from_secs(60);

pub(crate) struct Opcua(pub Arc<Node>, pub Settings);

#[async_trait]
impl Connector for Opcua {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let this = &*self;
        session::with(&this.0.env, &this.1, &this.0.settings.data, |session| this.follow(session, status)).await
    }
}

impl Opcua {
    async fn follow(&self, session: Arc<Session>, status: &mut Status) -> Result<Infallible> {
        let (Opcua(node, settings), name) = (self, &self.1.name);
        let mut intake = Intake::new(node, "opcua", name);
        let mut variables = nodes::variables(&session, settings).await?;
        let mut changes = self.subscribe(&session, &variables, &mut intake).await?;
        let mut marks = Marks::load(node, name).await?;
        for variable in &mut variables {
            marks.catch_up(&session, variable, &mut intake).await?;
        }
        let (mut commands, mut saved) = (Commands::open(node, name)?, node.env.now());
        loop {
            status.up().await;
            let mut changed = Vec::new();
            tokio::select! {
                biased;
                () = commands.due() => if let Some(command) = commands.next().await {
                    let result = self.call(&session, &command).await;
                    commands.finish(command, result).await;
                },
                count = changes.recv_many(&mut changed, 16_384) => ensure!(count > 0, "the subscription has ended, or its changes came too fast"),
            }
            let (mut readings, known) = (Vec::new(), marks.len());
            for (at, value) in changed {
                let Some(variable) = variables.get_mut(at) else { continue };
                if !variable.is_stored(&value) {
                    marks.advance(variable, &value);
                    variable.add_readings(value, &mut readings);
                }
            }
            intake.readings(name, &readings);
            intake.store().await?;
            if marks.len() > known || node.env.now().since(saved) >= SAVE_EVERY {
                marks.save().await?;
                saved = node.env.now();
            }
        }
    }

    /// Returns the changes, with the positions of their variables.
    async fn subscribe(
        &self,
        session: &Session,
        variables: &[Variable],
        intake: &mut Intake,
    ) -> Result<mpsc::Receiver<(usize, DataValue)>> {
        let (Settings { name, every, .. }, (sender, changes)) = (&self.1, mpsc::channel(WAITING_MAX));
        let mut sender = Some(sender);
        let callback = DataChangeCallback::new(move |value, item| {
            sender.take_if(|sender| sender.try_send((item.client_handle().wrapping_sub(1) as usize, value)).is_err());
        });
        let keep_alive = (5000 / every.as_millis()).max(1) as u32;
        let subscription = session
            .create_subscription((*every).into(), 24 * keep_alive, keep_alive, 10_000, 0, true, callback)
            .await?;
        let mut any = false;
        for (part, some) in variables.chunks(nodes::PER_REQUEST).enumerate() {
            let items = some.iter().zip((part * nodes::PER_REQUEST) as u32 + 1..).map(|(variable, client_handle)| {
                let sampling_interval = every.as_millis() as f64;
                let parameters = MonitoringParameters {
                    client_handle,
                    sampling_interval,
                    queue_size: QUEUE,
                    discard_oldest: true,
                    ..Default::default()
                };
                MonitoredItemCreateRequest::new(variable.id.clone().into(), MonitoringMode::Reporting, parameters)
            });
            let items = items.collect();
            for (variable, created) in
                some.iter().zip(session.create_monitored_items(subscription, TimestampsToReturn::Both, items).await?)
            {
                any |= !created.result.status_code.is_bad();
                if created.result.status_code.is_bad() {
                    let why = format!("`{}` ({}): {}", variable.name, variable.id, created.result.status_code);
                    tracing::warn!(name, why, "a variable cannot be monitored");
                    intake.reject(name, Reason::Malformed, why, &[]);
                }
            }
        }
        ensure!(any, "the server has none of the variables; `millpond browse` lists them");
        Ok(changes)
    }

    /// The body is the list of arguments, or an object with them by name.
    async fn call(&self, session: &Session, Command { name, body, .. }: &Command) -> Result<Json> {
        let path = self.1.methods.get(name).with_context(|| format!("`{name}` is not in `methods`"))?;
        let (object_id, method_id, expected) = nodes::method(session, path).await?;
        let given = body.as_array().map(Vec::len).or(body.as_object().map(|all| all.len())).unwrap_or(0);
        ensure!(given == expected.len(), "the method takes {} arguments", expected.len());
        let arguments = expected.iter().enumerate().map(|(at, argument)| {
            let value = body.get(at).or(body.get(argument.name.as_ref()));
            let variant = value.and_then(|value| values::variant(value, &argument.data_type));
            variant.with_context(|| {
                format!("the argument {} `{}` is missing or does not fit its type", at + 1, argument.name)
            })
        });
        let input_arguments = Some(arguments.collect::<Result<_>>()?);
        let result = session.call_one(CallMethodRequest { object_id, method_id, input_arguments }).await?;
        ensure!(!result.status_code.is_bad(), "the server responded with {}", result.status_code);
        Ok(json!({ "outputs": Vec::from_iter(result.output_arguments.iter().flatten().map(values::json)) }))
    }
}
