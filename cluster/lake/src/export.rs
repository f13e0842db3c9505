//! Writes the results of queries as Parquet or Avro, with a row for each value, and reads such a Parquet file again.

use std::{
    io::{self, Write},
    sync::Arc,
};

use parquet::{
    basic::{Compression, ZstdLevel},
    data_type::{ByteArray, ByteArrayType, DataType, DoubleType, Int64Type},
    file::{
        properties::WriterProperties,
        reader::{FileReader, SerializedFileReader},
        writer::{SerializedFileWriter, SerializedRowGroupWriter},
    },
    record::Field,
    schema::parser::parse_message_type,
};

use crate::avro;

const PARQUET: &str = "message point {
    optional binary device (STRING); optional binary metric (STRING); optional int64 time (TIMESTAMP(MICROS, true));
    optional double value; optional binary text (STRING); optional binary quality (STRING);
    optional binary unit (STRING); optional binary site (STRING);
}";
const AVRO: &str = r#"{"type":"record","name":"Point","namespace":"millpond.v1","fields":[
    {"name":"device","type":"string"},{"name":"metric","type":"string"},
    {"name":"time","type":{"type":"long","logicalType":"timestamp-micros"}},
    {"name":"value","type":["null","double"]},{"name":"text","type":["null","string"]},
    {"name":"quality","type":["null","string"],"default":null},
    {"name":"unit","type":["null","string"],"default":null},{"name":"site","type":["null","string"],"default":null}]}"#;

type Out = Box<dyn Write + Send>;

#[derive(Clone)]
pub struct Point {
    pub device: Arc<str>,
    pub metric: Arc<str>,
    pub time_us: i64,
    pub value: Option<f64>,
    pub text: Option<String>,
    /// Unless it is good.
    pub quality: Option<&'static str>,
    pub unit: Option<Arc<str>>,
    pub site: Option<Arc<str>>,
}

/// All functions fail when the output cannot be written.
pub enum Export {
    Parquet(Box<SerializedFileWriter<Out>>),
    Avro(Out),
}

impl Point {
    /// A row without a time and a value.
    pub fn of_series(device: &str, metric: &str) -> Point {
        Point {
            device: device.into(),
            metric: metric.into(),
            time_us: 0,
            value: None,
            text: None,
            quality: None,
            unit: None,
            site: None,
        }
    }
}

impl Export {
    pub fn parquet(out: Out) -> io::Result<Export> {
        let properties = WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default())).build();
        Ok(Export::Parquet(
            SerializedFileWriter::new(out, parse_message_type(PARQUET)?.into(), properties.into())?.into(),
        ))
    }

    pub fn avro(mut out: Out) -> io::Result<Export> {
        out.write_all(&avro::file(AVRO, &[], 0, &[]))?;
        Ok(Export::Avro(out))
    }

    /// Writes a row group or a block.
    pub fn write(&mut self, points: &[Point]) -> io::Result<()> {
        match self {
            _ if points.is_empty() => Ok(()),
            Export::Parquet(file) => {
                let mut group = file.next_row_group()?;
                column::<ByteArrayType>(&mut group, points, |point| Some((*point.device).into()))?;
                column::<ByteArrayType>(&mut group, points, |point| Some((*point.metric).into()))?;
                column::<Int64Type>(&mut group, points, |point| Some(point.time_us))?;
                column::<DoubleType>(&mut group, points, |point| point.value)?;
                column::<ByteArrayType>(&mut group, points, |point| point.text.as_deref().map(ByteArray::from))?;
                column::<ByteArrayType>(&mut group, points, |point| point.quality.map(ByteArray::from))?;
                column::<ByteArrayType>(&mut group, points, |point| point.unit.as_deref().map(ByteArray::from))?;
                column::<ByteArrayType>(&mut group, points, |point| point.site.as_deref().map(ByteArray::from))?;
                Ok(group.close().map(drop)?)
            }
            Export::Avro(out) => {
                let (records, mut block) = (&mut Vec::new(), Vec::new());
                for Point { device, metric, time_us, value, text, quality, unit, site } in points {
                    avro::bytes(&**device, records);
                    avro::bytes(&**metric, records);
                    avro::long(*time_us, records);
                    avro::long(value.is_some().into(), records);
                    records.extend(value.iter().flat_map(|value| value.to_le_bytes()));
                    for text in [text.as_deref(), *quality, unit.as_deref(), site.as_deref()] {
                        avro::long(text.is_some().into(), records);
                        text.iter().for_each(|text| avro::bytes(text, records));
                    }
                }
                avro::block(points.len(), records, &mut block);
                out.write_all(&block)
            }
        }
    }

    pub fn finish(self) -> io::Result<()> {
        match self {
            Export::Parquet(file) => file.into_inner()?.flush(),
            Export::Avro(mut out) => out.flush(),
        }
    }
}

/// The points of a Parquet file that [`Export`] has written.
///
/// # Errors
/// When it is damaged, or has other columns.
pub fn read(file: bytes::Bytes) -> io::Result<Vec<Point>> {
    let mut points = Vec::new();
    let reader = SerializedFileReader::new(file)?;
    for row in reader.get_row_iter(None)? {
        let cells = row?.into_columns();
        let cell = |wanted: &str| cells.iter().find(|(name, _)| name == wanted).map(|(_, cell)| cell);
        let text = |name: &str| if let Some(Field::Str(text)) = cell(name) { Some(text.as_str()) } else { None };
        let (Some(device), Some(metric), Some(Field::TimestampMicros(time_us))) =
            (text("device"), text("metric"), cell("time"))
        else {
            return Err(io::Error::other("it lacks the columns device, metric and time of `millpond export`"));
        };
        points.push(Point {
            device: device.into(),
            metric: metric.into(),
            time_us: *time_us,
            value: if let Some(Field::Double(value)) = cell("value") { Some(*value) } else { None },
            text: text("text").map(str::to_owned),
            quality: ["uncertain", "bad"].into_iter().find(|name| text("quality") == Some(name)),
            unit: text("unit").map(Into::into),
            site: text("site").map(Into::into),
        });
    }
    Ok(points)
}

fn column<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, Out>,
    points: &[Point],
    cell: fn(&Point) -> Option<T::T>,
) -> io::Result<()> {
    let mut levels = Vec::with_capacity(points.len());
    let values = Vec::from_iter(points.iter().map(cell).inspect(|cell| levels.push(cell.is_some().into())).flatten());
    let mut writer = group.next_column()?.expect("the schema has this column");
    writer.typed::<T>().write_batch(&values, Some(&levels), None)?;
    Ok(writer.close()?)
}
