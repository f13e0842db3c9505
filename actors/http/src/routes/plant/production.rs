//! Routes: orders, and the list of what operators have entered.

use millpond_api::plant::production::{EntryChange, EntryList, OrderEntry, Orders};
use millpond_core::time::{Span, Timestamp};
use millpond_plant::plausible::Question;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{LAST, ORDER, SITE, range, report_query};
use crate::{
    Access::{Operator, Viewer},
    At, Call, END, JsonBody, Problem, Route, START, endpoint, endpoint_with_body, param,
    places::PLACE,
};

const ENTRY: &str = "/v1/devices/{device}/entries/{entry}";
const DEFAULT_RANGE: Span = Span::from_secs(86_400);

#[derive(Serialize, JsonSchema)]
struct EntryQuestions {
    /// Empty when the entry is plausible.
    questions: Vec<Question>,
}

async fn orders(call: Call) -> Result<Orders, Problem> {
    let asked = report_query(&call, call.meter()?)?;
    Ok(call.node().plant.orders(call.scope.site.as_deref(), call.scope.tenant.as_deref(), asked).await?)
}

async fn entries(call: Call) -> Result<EntryList, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Asked {
        place: Option<String>,
        start: Option<At>,
        end: Option<At>,
    }
    let Asked { place, start, end } = call.params()?;
    // The clock of a tablet may be a little ahead.
    let is_open = end.is_none();
    let (start, end) = range(&call, start, end)?;
    let start = start.unwrap_or(end.saturating_sub(DEFAULT_RANGE));
    let end = if is_open { Timestamp::MAX } else { end };
    let places = call.who.places(call.server(), place)?;
    Ok(call.node().plant.entries(places.as_deref(), start, end, call.meter()?).await?)
}

async fn check(call: Call, JsonBody(change): JsonBody<EntryChange>) -> Result<EntryQuestions, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Asked {
        entry: Option<String>,
    }
    let Asked { entry } = call.params()?;
    let by = &call.who.login.name;
    let plant = &call.node().plant;
    let questions = plant.check_entry(call.path("device"), entry.as_deref(), change, by, call.meter()?).await?;
    Ok(EntryQuestions { questions })
}

async fn state(call: Call, _: Value) -> Result<Value, ApiError> {
    Ok(json!(call.node().plant.entry(call.path("device"), call.path("entry")).await?))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/plant/orders",
            Viewer,
            "Returns the present orders, or those of a range, each with its whole progress.",
            orders,
        )
        .params(const { &[PLACE, START, END, LAST, ORDER, SITE] })
        .of_other_sites()
        .of_tenants()
        .of_places(),
        endpoint(
            "get",
            "/v1/plant/entries",
            Viewer,
            "Lists the scrap, products and orders that were entered, by default in the last day.",
            entries,
        )
        .params(const { &[PLACE, START, END] })
        .of_places(),
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/order",
            Operator,
            "Begins, resumes or ends an order of a machine.",
            |call, JsonBody(entry): JsonBody<OrderEntry>| async move {
                Ok(call.node().plant.enter_order(call.path("device"), entry, &call.who.login.name).await?)
            },
        ),
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/entries/check",
            Operator,
            "Returns what seems wrong about scrap, a product or an order, without storing it.",
            check,
        )
        .params(const { &[param("entry", "The `id` of the entry that it would change. Default: it is a new one.")] })
        .changes_nothing(),
        endpoint_with_body(
            "patch",
            ENTRY,
            Operator,
            "Changes scrap, a product or an order that any login has entered.",
            |call, JsonBody(change): JsonBody<EntryChange>| async move {
                let by = &call.who.login.name;
                Ok(call.node().plant.change_entry(call.path("device"), call.path("entry"), change, by).await?)
            },
        )
        .object("devices/{device}")
        .state(state)
        .after(std::convert::identity),
        endpoint("delete", ENTRY, Operator, "Removes such an entry, and returns what it was.", |call| async move {
            Ok(call.node().plant.remove_entry(call.path("device"), call.path("entry"), &call.who.login.name).await?)
        })
        .object("devices/{device}")
        .state(state),
    ]
}
