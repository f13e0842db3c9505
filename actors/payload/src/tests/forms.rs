//! Payloads of devices, gateways and programs, according to the documentation of their vendors. All values are
//! invented.

use super::*;

/// Events as `device time quality metric=value …`; `-` stands for a missing part.
fn events(delivery: &Delivery<'_>, payload: &str) -> Vec<String> {
    let mut decoder = PayloadDecoder::new();
    let decoded = decoder.decode(delivery, &Bytes::from(payload.to_owned()));
    assert_eq!(decoded.rejected, [], "{payload}");
    let mut told = Vec::new();
    for Inbound { batch, .. } in decoder.finish() {
        for run in batch.runs() {
            for row in run.rows() {
                let time = match batch.times[row] {
                    UNTIMED => "-".to_owned(),
                    time => time.to_string().replace(".000Z", "Z"),
                };
                let mut event = format!("{} {time}", batch.device(run));
                if batch.quality_of(row) != Quality::Good {
                    event += &format!(" {:?}", batch.quality_of(row));
                }
                for (metric, column) in batch.shape.metrics().iter().zip(&batch.columns) {
                    event += &match column.value(row).expect("no gaps") {
                        Value::F64(x) => format!(" {}={x}", metric.name),
                        Value::I64(n) => format!(" {}={n}", metric.name),
                        Value::Bool(b) => format!(" {}={b}", metric.name),
                        Value::Text(text) => format!(" {}={text:?}", metric.name),
                        Value::Bytes(bytes) => format!(" {}={bytes:?}", metric.name),
                    };
                }
                told.push(event);
            }
        }
    }
    told.sort();
    told
}

/// Checks a payload whose topic names the device `d`.
fn check(payload: &str, expected: &[&str]) {
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
    assert_eq!(events(&delivery, payload), expected, "{payload}");
}

/// Checks a payload that must name its devices itself.
fn check_named(payload: &str, expected: &[&str]) {
    let conventions = Conventions::default();
    assert_eq!(events(&Delivery::new(&conventions, RECEIVED), payload), expected, "{payload}");
}

#[test]
fn objects_may_be_nested() {
    check(
        r#"{"Time":"2026-05-04T10:00:00Z","ENERGY":{"Power":87,"Total":12.5},"relays":[{"ison":true},{"ison":false}],"aoa":[],"x":null}"#,
        &["d 2026-05-04T10:00:00Z ENERGY.Power=87 ENERGY.Total=12.5 relays.0.ison=true relays.1.ison=false"],
    );
}

#[test]
fn a_value_may_have_attributes() {
    // Ubidots, FIWARE NGSI, Cumulocity
    check(
        r#"{"flow":{"value":3.5,"timestamp":1777888800000},"level":{"type":"Number","value":7,"metadata":{}}}"#,
        &["d - level=7", "d 2026-05-04T10:00:00Z flow=3.5"],
    );
    check(
        r#"{"time":"2026-05-04T10:00:00Z","c8y_Steam":{"T":{"value":181.5,"unit":"C"}}}"#,
        &["d 2026-05-04T10:00:00Z c8y_Steam.T=181.5"],
    );
}

#[test]
fn single_values_have_the_name_of_their_topic() {
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
    let named = Delivery { metric: Some("oil"), ..delivery };
    let check = |delivery: &Delivery<'_>, payload: &str, expected: &str| {
        assert_eq!(events(delivery, payload), [format!("d {expected}")], "{payload}");
    };
    check(&delivery, "54.5", "- value=54.5");
    check(&delivery, "54,5 °C\r\n", "- value=54.5");
    check(&delivery, "\"running\"", "- value=\"running\"");
    check(&named, "54.5", "- oil=54.5");
    check(&named, "TRUE", "- oil=true");
    check(&named, "ON", "- oil=\"ON\"");
    // Victron: {"value":…} on a topic for each value
    check(&named, r#"{"value":54.5}"#, "- oil=54.5");
    check(&named, r#"{"value":54.5,"unit":"Cel","ts":1777888800}"#, "2026-05-04T10:00:00Z oil=54.5");
    check(&named, r#"{"in":54.5,"out":50}"#, "- oil.in=54.5 oil.out=50");
}

#[test]
fn named_values_come_in_lists() {
    // Kepware IoT Gateway
    check(
        r#"{"timestamp":1777888805000,"values":[{"id":"L1.Flow","v":3.5,"q":true,"t":1777888800250},{"id":"L1.Mode","v":2,"q":false,"t":1777888800250}]}"#,
        &["d 2026-05-04T10:00:00.250Z Bad L1.Mode=2", "d 2026-05-04T10:00:00.250Z L1.Flow=3.5"],
    );
    // Siemens Industrial Edge: numbers may be quoted, 3 is a good quality
    check(
        r#"{"seq":9,"vals":[{"id":"101","qc":3,"ts":"2026-05-04T10:00:00.2500000Z","val":"3.5"},{"id":"102","qc":3,"ts":"2026-05-04T10:00:00.2500000Z","val":true}]}"#,
        &["d 2026-05-04T10:00:00.250Z 101=3.5 102=true"],
    );
    // WinCC Unified, Open Pipe
    check(
        r#"{"Message":"NotifySubscribeTag","Params":{"Tags":[{"Name":"Oil","Quality":"Good","QualityCode":"192","TimeStamp":"2026-05-04 10:00:00.2500000","Value":"54.5","ErrorCode":0},{"Name":"On","Quality":"Good","QualityCode":"192","TimeStamp":"2026-05-04 10:00:00.2500000","Value":"TRUE","ErrorCode":0}]},"ClientCookie":"a"}"#,
        &["d 2026-05-04T10:00:00.250Z Oil=54.5 On=true"],
    );
    // AWS IoT SiteWise
    check(
        r#"{"entries":[{"entryId":"1","propertyAlias":"/hall/oven/t","propertyValues":[{"value":{"doubleValue":181.5},"timestamp":{"timeInSeconds":1777888800,"offsetInNanos":250000000},"quality":"GOOD"},{"value":{"doubleValue":182},"timestamp":{"timeInSeconds":1777888801},"quality":"UNCERTAIN"}]}]}"#,
        &["d 2026-05-04T10:00:00.250Z /hall/oven/t=181.5", "d 2026-05-04T10:00:01Z Uncertain /hall/oven/t=182"],
    );
    // An unknown kind of list keeps its name.
    check(
        r#"{"pressures":[{"name":"in","value":1.5}],"flows":[{"name":"in","value":7}]}"#,
        &["d - pressures.in=1.5 flows.in=7"],
    );
}

#[test]
fn a_record_may_name_its_only_value() {
    // HiveMQ Edge
    check(r#"{"tagName":"oil","value":54.5,"timestamp":1777888800000}"#, &["d 2026-05-04T10:00:00Z oil=54.5"]);
    check(r#"{"sensor":"oil","value":54.5,"state":"warm"}"#, &["d - oil=54.5 oil.state=\"warm\""]);
    check(r#"{"name":"Press 1","value":54.5,"force":120}"#, &["d - name=\"Press 1\" value=54.5 force=120"]);
}

#[test]
fn neuron_sends_tags_or_values() {
    // https://docs.emqx.com/en/neuron/latest/configuration/north-apps/mqtt/api.html
    check_named(
        r#"{"timestamp":1777888800000,"node":"modbus","group":"slow","values":{"level":3.5,"on":1},"errors":{"flow":2014},"metas":{}}"#,
        &["modbus 2026-05-04T10:00:00Z level=3.5 on=1"],
    );
    check(
        r#"{"node":"modbus","group":"slow","timestamp":1777888800000,"tags":[{"name":"level","value":3.5},{"name":"flow","error":2014}]}"#,
        &["d 2026-05-04T10:00:00Z level=3.5"],
    );
}

#[test]
fn opc_ua_comes_with_and_without_its_heads() {
    // Part 14, with a value and time for each field
    check(
        r#"{"MessageId":"7","MessageType":"ua-data","PublisherId":"f","Messages":[{"DataSetWriterId":1,"Timestamp":"2026-05-04T10:00:01Z","Payload":{"T":{"Value":861.5,"SourceTimestamp":"2026-05-04T10:00:00Z"},"Open":{"Value":false,"SourceTimestamp":"2026-05-04T10:00:00Z"}}}]}"#,
        &["d 2026-05-04T10:00:00Z T=861.5 Open=false"],
    );
    // Compact encoding of 1.05, raw values, a second writer with the same names, a keep-alive
    check_named(
        r#"{"MessageType":"ua-data","PublisherId":"f","Messages":[{"DataSetWriterName":"a","Timestamp":"2026-05-04T10:00:00Z","Payload":{"T":{"UaType":11,"Value":861.5}}},{"DataSetWriterName":"b","Timestamp":"2026-05-04T10:00:00Z","Payload":{"T":20}},{"DataSetWriterName":"c","MessageType":"ua-keepalive"}]}"#,
        &["f 2026-05-04T10:00:00Z T=861.5", "f 2026-05-04T10:00:00Z b.T=20"],
    );
    // Azure's OPC Publisher, samples mode
    check(
        r#"[{"NodeId":"ns=2;s=T","ApplicationUri":"urn:plc","DisplayName":"T","Value":{"Value":861.5,"SourceTimestamp":"2026-05-04T10:00:00Z"}}]"#,
        &["d 2026-05-04T10:00:00Z T=861.5"],
    );
}

#[test]
fn sparkplug_comes_as_json_too() {
    check(
        r#"{"timestamp":1777888805000,"metrics":[{"name":"Labels/Speed","timestamp":1777888800250,"dataType":"Float","value":118.5},{"name":"Labels/On","timestamp":1777888800250,"dataType":"Boolean","value":true}],"seq":41}"#,
        &["d 2026-05-04T10:00:00.250Z Labels/Speed=118.5 Labels/On=true"],
    );
    // As modules of Cirrus Link forward it, with qualities: https://docs.chariot.io
    check_named(
        r#"{"topic":{"namespace":"spBv1.0","edgeNodeDescriptor":"G/E","groupId":"G","edgeNodeId":"E","deviceId":"labels","type":"DDATA"},"payload":{"timestamp":1777888805000,"metrics":[{"name":"Speed","timestamp":1777888800000,"dataType":"Int32","properties":{"Quality":{"type":"Int32","value":-2147483136}},"value":7}],"seq":0}}"#,
        &["labels 2026-05-04T10:00:00Z Bad Speed=7"],
    );
}

#[test]
fn lorawan_servers_wrap_what_the_sensor_said() {
    // The Things Stack
    check_named(
        r#"{"end_device_ids":{"device_id":"silo","dev_eui":"025E1AFFFE000001"},"received_at":"2026-05-04T10:00:01Z","uplink_message":{"f_port":2,"frm_payload":"ASg=","decoded_payload":{"level":2.5},"rx_metadata":[{"rssi":-97}],"received_at":"2026-05-04T10:00:00.500Z"}}"#,
        &["silo 2026-05-04T10:00:00.500Z level=2.5"],
    );
    // The Things Network, version 2
    check_named(
        r#"{"app_id":"plant","dev_id":"silo","port":1,"counter":2,"payload_raw":"AQ==","payload_fields":{"level":2.5},"metadata":{"time":"2026-05-04T10:00:00Z","frequency":868.1}}"#,
        &["silo 2026-05-04T10:00:00Z level=2.5"],
    );
    // ChirpStack 4 and 3
    check_named(
        r#"{"time":"2026-05-04T10:00:00.250+00:00","deviceInfo":{"devEui":"025e1afffe000002","deviceName":"leak"},"fCnt":88,"data":"AQ==","object":{"flow":3.5,"alarm":false}}"#,
        &["025e1afffe000002 2026-05-04T10:00:00.250Z flow=3.5 alarm=false"],
    );
    check(r#"{"applicationID":"1","devEUI":"Al4a//4AAAI=","fCnt":8,"objectJSON":"{\"flow\":3.5}"}"#, &["d - flow=3.5"]);
    // Helium
    check_named(
        r#"{"dev_eui":"025E1AFFFE000003","name":"leak","decoded":{"status":"success","payload":{"flow":3.5}},"payload":"AQ==","port":1,"reported_at":1777888800000}"#,
        &["025E1AFFFE000003 2026-05-04T10:00:00Z flow=3.5"],
    );
}

#[test]
fn clouds_wrap_what_the_device_said() {
    // AWS IoT device shadow
    check(
        r#"{"state":{"reported":{"sp":11,"ts":1777888800000,"66":12840}}}"#,
        &["d 2026-05-04T10:00:00Z sp=11 66=12840"],
    );
    // Azure IoT Hub, also with the body in base64
    check_named(
        r#"{"EnqueuedTimeUtc":"2026-05-04T10:00:04Z","SystemProperties":{"connectionDeviceId":"chiller"},"Body":{"timestamp":"2026-05-04T10:00:00Z","t":6.5}}"#,
        &["chiller 2026-05-04T10:00:00Z t=6.5"],
    );
    check_named(
        r#"{"EnqueuedTimeUtc":"2026-05-04T10:00:04Z","SystemProperties":{"connectionDeviceId":"chiller"},"Body":"eyJ0Ijo2LjV9"}"#,
        &["chiller 2026-05-04T10:00:04Z t=6.5"],
    );
    // CloudEvents
    check_named(
        r#"{"specversion":"1.0","type":"reading","source":"/hall","subject":"chiller","id":"7","time":"2026-05-04T10:00:00Z","data":{"t":6.5}}"#,
        &["chiller 2026-05-04T10:00:00Z t=6.5"],
    );
    // EnOS
    check(
        r#"{"id":"7","version":"1.0","params":{"measurepoints":{"Power":{"value":1.5,"quality":9},"t":6.5},"time":1777888800000},"method":"thing.measurepoint.post"}"#,
        &["d 2026-05-04T10:00:00Z Bad Power=1.5", "d 2026-05-04T10:00:00Z t=6.5"],
    );
}

#[test]
fn shelly_notifies_by_json_rpc() {
    check_named(
        r#"{"src":"shellyplus1pm-0a","dst":"shellyplus1pm-0a/events","method":"NotifyStatus","params":{"ts":1777888800.25,"switch:0":{"id":0,"apower":24.5,"aenergy":{"by_minute":[1.5,2.5],"total":58}}}}"#,
        &[
            "shellyplus1pm-0a 2026-05-04T10:00:00.250Z switch:0.id=0 switch:0.apower=24.5 switch:0.aenergy.by_minute.0=1.5 switch:0.aenergy.by_minute.1=2.5 switch:0.aenergy.total=58",
        ],
    );
}

#[test]
fn thingsboard_has_values_and_devices() {
    check(
        r#"[{"ts":1777888800000,"values":{"t":22.5}},{"ts":1777888860000,"values":{"t":22.7}}]"#,
        &["d 2026-05-04T10:00:00Z t=22.5", "d 2026-05-04T10:01:00Z t=22.7"],
    );
    // https://thingsboard.io/docs/reference/gateway-api/
    check_named(
        r#"{"Oven A":[{"ts":1777888800000,"values":{"t":181.5}}],"Oven B":[{"t":20}]}"#,
        &["Oven A 2026-05-04T10:00:00Z t=181.5", "Oven B - t=20"],
    );
}

#[test]
fn twincat_has_values_beside_their_meta_data() {
    // https://infosys.beckhoff.com, structure of TwinCAT JSON
    check(
        r#"{"Timestamp":"2026-05-04T10:00:00.25","GroupName":"Saw","Values":{"nSpeed":1480,"stMotor":{"bOn":true}},"MetaData":{"nSpeed":{"unit":"rpm"}}}"#,
        &["d 2026-05-04T10:00:00.250Z nSpeed=1480 stMotor.bOn=true"],
    );
}

#[test]
fn wise_modules_have_keys_of_one_letter() {
    // Advantech WISE-4000
    check(
        r#"{"s":1,"t":"2026-05-04T10:00:00Z","q":192,"c":1,"di1":true,"ai1":4.25}"#,
        &["d 2026-05-04T10:00:00Z s=1 q=192 c=1 di1=true ai1=4.25"],
    );
}

#[test]
fn ppmp_has_columns() {
    // Eclipse Unide, measurement message
    check_named(
        r#"{"content-spec":"urn:spec://eclipse.org/unide/measurement-message#v2","device":{"deviceID":"press"},"measurements":[{"ts":"2026-05-04T12:00:00+02:00","series":{"$_time":[0,250],"force":[120,121.5],"travel":[7,8]}}]}"#,
        &["press 2026-05-04T10:00:00.250Z force=121.5 travel=8", "press 2026-05-04T10:00:00Z force=120 travel=7"],
    );
}

#[test]
fn senml_builds_on_base_values() {
    check(
        r#"[{"bn":"urn:dev:mac:025e1afffe000004:","bt":1777888800,"bu":"Cel","n":"t","v":71.5},{"n":"t","t":-30,"v":70.5},{"n":"on","vb":true}]"#,
        &["d 2026-05-04T09:59:30Z t=70.5", "d 2026-05-04T10:00:00Z t=71.5 on=true"],
    );
    // Small times are relative to now, and several sensors in one pack are distinguished.
    check(r#"[{"n":"t","v":1,"t":-10}]"#, &["d 2026-11-20T08:14:50Z t=1"]);
    check(r#"[{"bn":"a:","n":"t","v":1},{"bn":"b:","n":"t","v":2}]"#, &["d - b.t=2", "d - t=1"]);
    check_named(r#"[{"bn":"oven/","n":"t","v":1},{"bn":"saw/","n":"t","v":2}]"#, &["oven - t=1", "saw - t=2"]);
}

#[test]
fn line_protocol_and_telegraf_name_series_alike() {
    let at = "2026-05-04T10:00:00Z";
    check(
        "pump flow=3.5,starts=42i,on=t,mode=\"au\\\"to\" 1777888800000000000\n",
        &[&format!("d {at} pump.flow=3.5 pump.starts=42 pump.on=true pump.mode=\"au\\\"to\"")],
    );
    check("# a comment\ntemperature,host=d value=21.5", &["d - temperature=21.5"]);
    check_named(
        "cpu,cpu=cpu0,host=gw idle=97.5\ncpu,cpu=cpu1,host=gw idle=91",
        &["gw - cpu.idle{cpu=cpu0}=97.5", "gw - cpu.idle{cpu=cpu1}=91"],
    );
    check(
        r#"{"metrics":[{"fields":{"flow":3.5},"name":"modbus","tags":{"host":"d","slave":"4"},"timestamp":1777888800},{"fields":{"flow":7},"name":"modbus","tags":{"host":"d","slave":"5"},"timestamp":1777888800}]}"#,
        &[&format!("d {at} modbus.flow=3.5"), &format!("d {at} slave=5.modbus.flow=7")],
    );
}

#[test]
fn pairs_of_names_and_values_are_an_event() {
    check("t=21.5&h=44&ts=2026-05-04T10%3A00%3A00Z", &["d 2026-05-04T10:00:00Z t=21.5 h=44"]);
    check("T:21.5;H:44", &["d - T=21.5 H=44"]);
}

#[test]
fn texts_may_be_windows_1252() {
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
    let (rows, _) = decode_as(&delivery, &b"{\"x\":1,\"unit\":\"\xb0C\"}"[..]);
    assert_eq!(rows, ["d - - Good x=F64(1.0) unit=Text(\"°C\")"]);
}

#[test]
fn a_time_is_recognized_by_its_looks_and_other_dates_and_counters_are_not() {
    let conventions = Conventions::default();
    let mut delivery = Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
    for (payload, is_timed) in [
        (r#"{"timestamp_ms":1772439300000,"a":1}"#, true),
        (r#"{"meta":{"deviceTimestamp":1772439300},"a":1}"#, true),
        (r#"{"header":{"timestamp":"2026-03-02T08:15:00Z"},"a":1}"#, true),
        (r#"{"readings":[{"ts":1772439300000,"a":1}]}"#, true),
        (r#"{"Erfasst":"2026-03-02 08:15:00","a":1}"#, true),
        (r#"{"Erfasst":"2026-03-02 08:15:00","a":2}"#, false),
        (r#"{"last_service":"2026-03-02T08:15:00Z","a":1}"#, false),
        (r#"{"energy":1772439300000,"time_ms":1772439300}"#, false),
        (r#"{"probes":[{"id":1,"ts":1772439300000,"a":1}]}"#, false),
    ] {
        delivery.received.0 += 1;
        let found = events(&delivery, payload).concat();
        assert!(found.starts_with(if is_timed { "d 2026-03-02T08:15:00Z" } else { "d - " }), "{payload}: {found}");
    }
}

/// Decodes a payload that arrives so many seconds after 2026-03-02T08:15:00Z, which is 1772439300.
fn arriving(conventions: &Conventions, after_s: i64, payload: &str) -> (String, Vec<String>) {
    let received = millpond_core::time::Timestamp::from_millis((1_772_439_300 + after_s) * 1000);
    let delivery = Delivery { device: Some("d"), ..Delivery::new(conventions, received) };
    let decoded = PayloadDecoder::new().decode(&delivery, &payload.to_owned().into());
    (events(&delivery, payload).concat(), decoded.unused_times.into_iter().map(|field| field.path).collect())
}

#[test]
fn a_number_that_gives_the_time_stays_a_metric() {
    for form in ["N", "N.0", "\"N\"", "N000", "N000000"] {
        let conventions = Conventions::default();
        let send = |second: i64| {
            let value = form.replace('N', &(1_772_439_300 + second).to_string());
            arriving(&conventions, second + 2, &format!(r#"{{"zeit":{value},"a":1}}"#)).0
        };
        let events = [0, 10, 20].map(send);
        assert!(events.iter().all(|event| event.contains("zeit=")), "{events:?}");
        assert_eq!(events[0].starts_with("d - "), !form.ends_with("000"), "{events:?}");
        assert!(events[2].starts_with("d 2026-03-02T08:15:20Z"), "{events:?}");
    }
}

#[test]
fn a_key_that_has_kept_pace_also_dates_events_from_a_buffer() {
    let conventions = Conventions::default();
    for second in [0, 10, 20] {
        arriving(&conventions, second, &format!(r#"{{"zeit":{},"a":1}}"#, 1_772_439_300 + second));
    }
    let (event, _) = arriving(&conventions, 7200, r#"{"zeit":1772439360,"a":2}"#);
    assert!(event.starts_with("d 2026-03-02T08:16:00Z"), "{event}");
}

#[test]
fn a_schema_decides_whether_a_time_is_a_metric() {
    let of = |metric: &str, payload: &str| {
        let device_type = serde_json::json!({ "name": "plc", "devices": ["d"], "schema": "plc" });
        let metrics = serde_json::json!({ metric: { "type": "i64" } });
        let schema = serde_json::json!({ "name": "plc", "version": 1, "additional": false, "metrics": metrics });
        let types = [serde_json::from_value(device_type).expect("a type")];
        let schemas = [serde_json::from_value(schema).expect("a schema")];
        arriving(&Conventions::new(&Default::default(), &types, &schemas), 2, payload).0
    };
    assert_eq!(of("heartbeat", r#"{"heartbeat":1772439300}"#), "d - heartbeat=1772439300");
    assert_eq!(of("plc_epoch", r#"{"plc_epoch":1772439300}"#), "d 2026-03-02T08:15:00Z plc_epoch=1772439300");
    assert_eq!(of("a", r#"{"zeit":1772439300,"a":1}"#), "d 2026-03-02T08:15:00Z a=1");
}

#[test]
fn what_may_be_the_time_is_reported_with_its_path() {
    for (payload, expected) in [
        (r#"{"head":{"zeit":1772432100},"a":1}"#, &["head.zeit"][..]),
        (r#"{"read":1772439300000,"sent":1772439301000,"a":1}"#, &["read", "sent"]),
        (r#"{"energy":1500000000,"a":1}"#, &[]),
    ] {
        let (event, unused) = arriving(&Conventions::default(), 0, payload);
        assert!(event.starts_with("d - "), "{event}");
        assert_eq!(unused, expected, "{payload}");
    }
}

#[test]
fn proposed_paths_read_their_payload() {
    let payload = r#"{"box":{"serial":"A7"},"log":[{"point":"flow","reading":3.5,"at":1772439300,"q":0},
        {"point":"oil","reading":60,"at":1772439360}]}"#;
    let (conventions, paths) = (Conventions::default(), Paths::proposed(payload.as_bytes()));
    let delivery = Delivery { paths: Some(&paths), ..Delivery::new(&conventions, RECEIVED) };
    assert_eq!(events(&delivery, payload), ["A7 2026-03-02T08:15:00Z Bad flow=3.5", "A7 2026-03-02T08:16:00Z oil=60"]);
    let (rows, rejected) = decode_as(&delivery, payload.replacen("reading", "x", 1));
    assert!(rows.len() == 1 && rejected[0].1.contains("no `reading`"), "{rejected:?}");
}

#[test]
fn what_is_declared_as_text_stays_text() {
    for payload in [r#"[{"n":"order","vs":"4711.10"}]"#, r#"[{"name":"order","dataType":"String","value":"4711.10"}]"#]
    {
        assert_eq!(decode(PayloadFormat::Json, Some("d"), payload).unwrap(), ["d - - Good order=Text(\"4711.10\")"]);
    }
}

#[test]
fn cbor_is_read_like_json() {
    for (cbor, json) in [
        ("a2627473c11a69a547046161f94d60", r#"{"ts":1772439300,"a":21.5}"#),
        ("82a1616101bf6161c48221196ab3ff", r#"[{"a":1},{"a":273.15}]"#),
        ("81a20061610205", r#"[{"n":"a","v":5}]"#),
    ] {
        let read = |payload: Vec<u8>| decode(PayloadFormat::Unknown, Some("d"), payload).unwrap();
        assert_eq!(read(hex::decode(cbor).unwrap()), read(json.into()));
    }
}

proptest! {
    #[test]
    fn bytes_that_begin_like_cbor_are_read_or_rejected(
        bytes in prop::collection::vec(prop_oneof![any::<u8>(), 0u8..4, 0x60u8..0x63, 0x81u8..0x83, 0xa1u8..0xa3], 0..12),
    ) {
        let conventions = Conventions::default();
        let delivery = Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
        let (rows, rejected) = decode_as(&delivery, [&[0xa1], &bytes[..]].concat());
        prop_assert!(rows.len() + rejected.len() > 0);
    }
}

#[test]
fn rows_that_would_mix_two_series_are_refused_with_their_key() {
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("gas"), ..Delivery::new(&conventions, RECEIVED) };
    for (key, value) in [("meter", "kwh"), ("unit", "volume"), ("entity_id", "kw")] {
        let row =
            |second: u32, name: &str| format!(r#"{{"ts":{},"{key}":"{name}","{value}":1}}"#, 1_795_162_000 + second);
        let rows = [row(0, "a"), row(1, "a"), row(1, "a"), row(1, "b"), row(2, "b")];
        for payload in [rows.join("\n"), format!("[{}]", rows.join(","))] {
            let (events, rejected) = decode_as(&delivery, payload);
            assert_eq!((events.len(), rejected.len()), (4, 1), "{key}: {events:?}");
            assert!(rejected[0].1.contains(&format!("`{key}`")), "{rejected:?}");
        }
    }
}

#[test]
fn tags_of_one_name_get_their_paths() {
    let payload = r#"[{"name":"t","path":"a/t","value":1},{"name":"t","path":"b/t","value":2},{"name":"p","path":"a/p","value":3}]"#;
    let events = decode(PayloadFormat::Json, Some("line"), payload).unwrap();
    assert_eq!(events, ["line - - Good a/t=F64(1.0) b/t=F64(2.0) p=F64(3.0)"]);
}

#[test]
fn a_row_with_a_unit_is_accepted_without_its_value() {
    for row in [r#"{"name":"oil","value":null,"unit":"Cel"}"#, r#"{"unit":"Cel","name":"oil","value":null}"#] {
        assert_eq!(decode(PayloadFormat::Json, Some("press"), row).unwrap().len(), 1);
    }
}

#[test]
fn a_row_of_a_narrow_table_names_its_metric() {
    for row in
        [r#"{"metric_name":"oil","value":21.5}"#, r#"{"entity_id":"oil","state":"21.5"}"#, r#"{"path":"oil","v":21.5}"#]
    {
        assert_eq!(decode(PayloadFormat::Json, Some("press"), row).unwrap(), ["press - - Good oil=F64(21.5)"]);
    }
}
