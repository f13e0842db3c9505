//! Routes: the descriptions of devices, and machine types.

use bytes::Bytes;

use crate::{
    Access::{Admin, Viewer},
    JsonBody, Route, SITE, TENANT, endpoint, endpoint_with_body, param,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/devices/{device}/description",
            Viewer,
            "Returns what is declared about a device by its type, its places and its own entry, and what is guessed about its payloads.",
            |call| async move { Ok(call.node().machines.describe(&call.scope, call.path("device")).await?) },
        )
        .params(const { &[SITE, TENANT] })
        .of_other_sites()
        .of_tenants(),
        endpoint_with_body(
            "post",
            "/v1/site/machine-types",
            Admin,
            "Makes a type of a machine, with its source, topic, meanings, computed metrics, rules and dashboard.",
            |call, JsonBody(wanted)| async move { Ok(call.node().machines.make_type(wanted, call.author()).await?) },
        )
        .object("configuration"),
        endpoint_with_body(
            "post",
            "/v1/site/machines",
            Admin,
            "Adds or changes a machine for each row of a table in CSV or xlsx: all of them, or none.",
            |call, table: Bytes| async move { Ok(call.node().machines.import(table, call.params()?, call.author()).await?) },
        )
        .object("configuration")
        .request_fields(&[])
        .params(
            const {
                &[
                    param("type", "The type of the rows that name none."),
                    param("sheet", "The sheet of a workbook."),
                    param("dry_run", "true only checks the table, and returns what would change."),
                ]
            },
        ),
        endpoint(
            "get",
            "/v1/setup/trials",
            Admin,
            "Counts the events that the schemas on trial would have rejected.",
            |call| async move { Ok(call.node().machines.trials().await?) },
        ),
    ]
}
