//! Realistic files, and the events that they contain.

use millpond_core::value::Quality;
use millpond_payload::tables::{Form, Problem, Table, Zone};

use super::{
    columns::Asked,
    events::{Datum, Survey},
};

fn open(text: &str) -> Table {
    let input = Box::new(std::io::Cursor::new(text.as_bytes().to_vec()));
    Table::open(input, &Form::default(), 2).unwrap()
}

/// Device, time and values of each event.
fn events(text: &str, columns: Option<&str>, device: Option<&str>, form: &Form) -> Result<Vec<String>, Problem> {
    events_as(text, Asked { columns, device, split_by: &[] }, form)
}

fn events_as(text: &str, asked: Asked<'_>, form: &Form) -> Result<Vec<String>, Problem> {
    let survey = Survey::of(open(text), asked, form)?;
    let mut events = survey.events(open(text))?;
    let mut shown = Vec::new();
    while let Some(event) = events.next()? {
        let value = |(metric, datum): &(usize, Datum)| {
            format!(" {}={:?}{}", survey.metrics.all[*metric].0, datum.value(), survey.metrics.units[*metric])
        };
        let values: String = event.values.iter().map(value).collect();
        let bad = if event.quality == Quality::Bad && event.values.iter().all(|(_, of)| *of == Datum::F64(0.0)) {
            " bad"
        } else {
            ""
        };
        shown.push(format!("{} {}{values}{bad}", event.device, &event.time.to_string()[..19]));
    }
    assert_eq!(shown.len() as u64, survey.rows.count);
    Ok(shown)
}

fn check(text: &str, expected: &[&str]) {
    let form = Form { zone: Some(Zone::UTC), ..Form::default() };
    assert_eq!(events(text, None, None, &form).unwrap(), expected, "{text}");
}

fn refused(text: &str, columns: Option<&str>, device: Option<&str>, words: &str) {
    let problem = events(text, columns, device, &Form::default()).unwrap_err();
    assert!(format!("{}; {}", problem.message, problem.hint).contains(words), "{problem:?}");
}

#[test]
fn columns_are_recognized_by_their_names() {
    let kiln = "kiln-1 2026-03-13T08:15:00 Temp [°C]=F64(861.5) Fan=F64(3.0)";
    check("time,device,Temp [°C],Fan\n2026-03-13T08:15:00Z,kiln-1,861.5,3\n", &[kiln]);
    check("Anlage;Datum/Uhrzeit;Temp [°C];Fan\nkiln-1;13.03.2026 08:15;861,5;3\n", &[kiln]);
    check(
        "Kiln log\nExport date;13.03.2026\n\nMachine ID;Date;Time;Temp [°C];Fan\n;;;°C;\nkiln-1;13.03.2026;08:15:00;861,5;3\n",
        &[kiln],
    );
    check(",Timestamp,Sensor,Temp [°C],Fan\n0,1773389700,kiln-1,861.5,3\n", &[kiln]);
    check("Equipment\tRecorded\tTemp [°C]\tFan\nkiln-1\t2026-03-13 08:15\t861.5\t3\n", &[kiln]);
    check("machine,date,temp\nkiln-1,46094.34375,5\n", &["kiln-1 2026-03-13T08:15:00 temp=F64(5.0)"]);
    check("machine,date,time,temp\nkiln-1,46094,08:15,5\n", &["kiln-1 2026-03-13T08:15:00 temp=F64(5.0)"]);
    check("machine,date,temp\nkiln-1,2026-03-13 08:15,８．５\n", &["kiln-1 2026-03-13T08:15:00 temp=F64(8.5)"]);
}

#[test]
fn a_table_with_one_value_per_row_names_its_metrics_in_the_rows() {
    check(
        "Machine,TagName,DateTime,Value,Quality,Unit\na,temp,2026-03-13 08:15,861.5,Good,°C\na,state,2026-03-13 08:15,on,Bad,\n",
        &["a 2026-03-13T08:15:00 temp=F64(861.5)°C", "a 2026-03-13T08:15:00 state=Text(\"on\")"],
    );
    check(
        "device,time,metric,value,unit\na,2026-03-13 08:15,temp,20,°C\na,2026-03-13 08:16,temp,68,°F\n",
        &["a 2026-03-13T08:15:00 temp=F64(20.0)°C", "a 2026-03-13T08:16:00 temp=F64(68.0)°F"],
    );
    check(
        "device,time,temp,unit\na,2026-03-13 08:15,20,°C\n",
        &["a 2026-03-13T08:15:00 temp=F64(20.0) unit=Text(\"°C\")"],
    );
}

#[test]
fn a_column_of_names_beside_one_of_values_is_found_whatever_their_titles() {
    check(
        "device;time;Bezeichnung;Istwert\na;2026-03-13 08:15;oil;60\na;2026-03-13 08:15;flow;3\n",
        &["a 2026-03-13T08:15:00 oil=F64(60.0)", "a 2026-03-13T08:15:00 flow=F64(3.0)"],
    );
    let rows =
        "a,2026-03-13 08:15,oil,60\na,2026-03-13 08:16,flow,3\na,2026-03-13 08:17,oil,61\na,2026-03-13 08:18,flow,4\n";
    let form = Form { zone: Some(Zone::UTC), ..Form::default() };
    let first = |titles: &str| events(&format!("device,time,{titles}\n{rows}"), None, None, &form).unwrap().remove(0);
    assert_eq!(first("Bezeichnung,Wert"), "a 2026-03-13T08:15:00 oil=F64(60.0)");
    assert_eq!(first("Tag,Istwert"), "a 2026-03-13T08:15:00 oil=F64(60.0)");
    assert_eq!(first("product,value"), "a 2026-03-13T08:15:00 product=Text(\"oil\") value=F64(60.0)");
}

#[test]
fn numbers_stay_numbers_however_often_their_sensor_is_unavailable() {
    let rows = "a,2026-03-13 08:15,8.5\na,2026-03-13 08:16,unavailable\na,2026-03-13 08:17,UNKNOWN\n";
    let form = Form { zone: Some(Zone::UTC), ..Form::default() };
    let found = events(&format!("device,time,kw\n{rows}"), None, None, &form).unwrap();
    assert_eq!(
        found,
        [
            "a 2026-03-13T08:15:00 kw=F64(8.5)",
            "a 2026-03-13T08:16:00 kw=F64(0.0) bad",
            "a 2026-03-13T08:17:00 kw=F64(0.0) bad"
        ]
    );
    check(
        "device,time,kw,volt,mode\na,2026-03-13 08:15,8.5,230,on\na,2026-03-13 08:16,unavailable,231,unavailable\n",
        &[
            "a 2026-03-13T08:15:00 kw=F64(8.5) volt=F64(230.0) mode=Text(\"on\")",
            "a 2026-03-13T08:16:00 volt=F64(231.0) mode=Text(\"unavailable\")",
            "a 2026-03-13T08:16:00 kw=F64(0.0) bad",
        ],
    );
}

#[test]
fn the_user_can_say_what_the_columns_are() {
    let form = Form { zone: Some(Zone::UTC), ..Form::default() };
    let text = "Start;End;Line;Temp;Remark\n2026-03-13 08:15;2026-03-13 08:16;a;5;x\n";
    refused(text, None, None, "both times");
    refused(text, Some("time=Beginning"), None, "no column is called `Beginning`");
    let read = events(text, Some("time=start, device=Line, -=End, -=Remark, inlet=Temp"), None, &form).unwrap();
    assert_eq!(read, ["a 2026-03-13T08:15:00 inlet=F64(5.0)"]);
    let read = events("a,2026-03-13 08:15,5,9\n", Some("device,time,inlet,-"), None, &form).unwrap();
    assert_eq!(read, ["a 2026-03-13T08:15:00 inlet=F64(5.0)"]);
    let read = events("time,temp\n2026-03-13 08:15,5\n", None, Some("kiln-1"), &form).unwrap();
    assert_eq!(read, ["kiln-1 2026-03-13T08:15:00 temp=F64(5.0)"]);
}

#[test]
fn what_the_file_leaves_open_is_refused_with_the_option() {
    refused("time,temp\n2026-03-13 08:15Z,5\n", None, None, "--device NAME");
    refused("time,device,temp\n2026-03-13 08:15Z,a,5\n", None, Some("b"), "remove --device");
    refused("time,device,temp\n2026-03-13 08:15,a,5\n", None, None, "--time-zone");
    refused("time,device,temp\n03/04/2026 08:15Z,a,5\n", None, None, "--date-order");
    refused("time;device;temp\n2026-03-13 08:15Z;a;1.234\n", None, None, "--decimal");
    refused("device,temp\na,5\n", None, None, "--columns");
    refused("time,device,temp,temp\n2026-03-13 08:15Z,a,1,2\n", None, None, "have the same name");
    refused("2026-03-13 08:15Z,a,1,2\n", None, None, "no header");
    refused("", None, None, "no rows");
    refused("time,device,temp\n", None, None, "no column has times");
    refused("time,device,temp\n2026-03-13 08:15Z,a,\n", None, None, "no row has a value");
}

#[test]
fn a_metric_has_one_type_in_all_rows() {
    let rows: String = (0..40).map(|n| format!("2026-03-13 08:{n:02},a,{n}.5,{n},true,{}\n", 4711 + n)).collect();
    let text = format!("time,device,temp,code,on,article\n{rows}2026-03-13 09:00,a,fault,012,FALSE,4711-A\n");
    let form = Form { zone: Some(Zone::UTC), ..Form::default() };
    let read = events(&text, None, None, &form).unwrap();
    assert_eq!(read[1], "a 2026-03-13T08:01:00 temp=F64(1.5) code=Text(\"1\") on=Bool(true) article=F64(4712.0)");
    assert_eq!(read[40], "a 2026-03-13T09:00:00 code=Text(\"012\") on=Bool(false)");
    let survey = Survey::of(open(&text), Asked::default(), &form).unwrap();
    let places: Vec<String> =
        survey.unreadable.first.iter().map(|at| format!("{:?} {}", at.line, at.message)).collect();
    assert_eq!(
        places,
        ["Some(42) `4711-A` is not a number in `article`", "Some(42) `fault` is not a number in `temp`"]
    );
    let short =
        "time;device;temp;n\n2026-03-13 08:15;a;861,5;1\n2026-03-13 08:16;a;kaputt;2\n2026-03-13 08:17;a;862;3\n";
    let read = events(short, None, None, &form).unwrap();
    assert_eq!(read[..2], ["a 2026-03-13T08:15:00 temp=F64(861.5) n=F64(1.0)", "a 2026-03-13T08:16:00 n=F64(2.0)"]);
    check(
        "time,device,n\n1773389700,a,9007199254740993\n1773389701,a,1\n",
        &["a 2026-03-13T08:15:00 n=I64(9007199254740993)", "a 2026-03-13T08:15:01 n=I64(1)"],
    );
}

#[test]
fn a_bad_row_is_listed_and_the_others_count() {
    let text = "time,device,temp\n2026-03-13 08:15Z,a,1\nsoon,a,2\n2026-03-13 08:16Z,,3\n2026-03-13 08:17Z,a,4,5\nTotal,,9\n2026-03-13 08:18Z,a,\n";
    let survey = Survey::of(open(text), Asked::default(), &Form::default()).unwrap();
    let lines: Vec<u64> = survey.unreadable.first.iter().filter_map(|at| at.line).collect();
    assert_eq!((survey.rows.count, survey.empty, survey.unreadable.count, lines), (1, 2, 3, vec![3, 4, 5]));
}

#[test]
fn a_row_without_a_readable_value_is_no_event() {
    let text = "time,device,temp,state\n2026-03-13 08:15Z,a,1.5,\n2026-03-13 08:16Z,a,2.5,\n2026-03-13 08:17Z,b,fault,\n2026-03-13 08:18Z,c,,idle\n";
    let survey = Survey::of(open(text), Asked::default(), &Form::default()).unwrap();
    let devices: Vec<&str> = survey.rows.devices.iter().map(String::as_str).collect();
    assert_eq!((survey.rows.count, survey.unreadable.count, devices), (3, 1, vec!["a", "c"]));
    assert_eq!(events(text, None, None, &Form::default()).unwrap().len(), 3);
}

#[test]
fn exports_of_historians_keep_their_tags_apart() {
    check(
        "Machine,Date,Time,Millitm,Pt,Value\na,2026-03-13,08:15:00,0,temp,1\na,2026-03-13,08:15:00,0,draft,2\n",
        &["a 2026-03-13T08:15:00 temp=F64(1.0)", "a 2026-03-13T08:15:00 draft=F64(2.0)"],
    );
    check(
        "Machine;VarName;TimeString;VarValue\na;temp;13.03.2026 08:15:00;861,5\na;$RT_OFF$;13.03.2026 08:17:00;0\n",
        &["a 2026-03-13T08:15:00 temp=F64(861.5)"],
    );
}

#[test]
fn series_that_would_mix_are_refused_with_the_column_that_tells_them_apart() {
    let rows = |series: [&str; 2], is_grouped: bool| {
        let mut rows = Vec::from_iter(
            (0..60).map(|at| (at % 2, format!("a,2026-03-13 08:{:02}Z,{},{at},{}\n", at / 2, series[at % 2], at / 7))),
        );
        rows.sort_by_key(|(series, _)| *series * usize::from(is_grouped));
        String::from_iter(rows.into_iter().map(|(_, row)| row))
    };
    for (title, series, is_grouped) in [("Unit", ["m3", "kWh"], false), ("Meter", ["17", "18"], true)] {
        let text = format!("device,time,{title},used,peak\n{}", rows(series, is_grouped));
        refused(&text, None, None, &format!("--split-by '{title}'"));
        let split =
            events_as(&text, Asked { split_by: &[title.to_owned()], ..Asked::default() }, &Form::default()).unwrap();
        assert_eq!(split[0], format!("a 2026-03-13T08:00:00 used.{0}=F64(0.0) peak.{0}=F64(0.0)", series[0]));
        assert_eq!(events(&text, Some(&format!("-={title}")), None, &Form::default()).unwrap().len(), 60);
    }
    refused(
        &format!("device,time,path,value,note,tag\n{}", rows(["a/t", "b/t"], false).replace('\n', ",t\n")),
        None,
        None,
        "`path`",
    );
}

#[test]
fn readings_with_a_coarse_time_are_one_series() {
    let rows = String::from_iter(
        (0..90).map(|at| format!("a,2026-03-13 08:{:02}Z,{},{at},1\n", at / 10, ["run", "jam"][at / 47])),
    );
    assert_eq!(
        events(&format!("device,time,mode,parts,door\n{rows}"), None, None, &Form::default()).unwrap().len(),
        90
    );
}

#[test]
fn entities_are_metrics_also_when_their_times_differ() {
    check(
        "device,entity_id,state,last_changed\na,sensor.kw,8.5,2026-03-13 08:15\na,sensor.door,on,2026-03-13 08:16\n",
        &["a 2026-03-13T08:15:00 sensor.kw=F64(8.5)", "a 2026-03-13T08:16:00 sensor.door=Text(\"on\")"],
    );
}

#[test]
fn the_zone_in_the_header_wins_over_the_option() {
    let form = Form { zone: Some("Europe/Berlin".parse().unwrap()), ..Form::default() };
    let text = "device,Date/time UTC,wh\na,2026-03-13 08:15,3\n";
    assert_eq!(events(text, None, None, &form).unwrap(), ["a 2026-03-13T08:15:00 wh=F64(3.0)"]);
    assert_eq!(Survey::of(open(text), Asked::default(), &form).unwrap().notes().len(), 1);
}

#[test]
fn a_midnight_that_continues_the_last_hour_of_its_date_ends_that_day() {
    let days = |times: [&str; 3]| {
        let text = format!("device,time,kwh\n{}", times.map(|time| format!("a,2026-03-13 {time},1\n")).concat());
        let form = Form { zone: Some(Zone::UTC), ..Form::default() };
        events(&text, None, None, &form).unwrap().iter().map(|event| event[10..12].to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(days(["23:30", "23:45", "00:00"]), ["13", "13", "14"]);
    assert_eq!(days(["00:30", "00:15", "00:00"]), ["13"; 3]);
    assert_eq!(days(["08:00", "09:00", "00:00"]), ["13"; 3]);
}

#[test]
fn the_names_may_stand_above_rows_of_types_and_units() {
    check(
        ",inverter,inverter,inverter\n,device,Yield,Mode\n,Analog,Analog,Analog\nYYYY-MM-DD hh:mm,,,\n2026-03-13 08:15,a,5,ok\n",
        &["a 2026-03-13T08:15:00 Yield=F64(5.0) Mode=Text(\"ok\")"],
    );
}
