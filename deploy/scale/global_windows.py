"""Computes tumbling windows over all sites with Spark, as a cloud node does for a device type that has all devices.

    spark-submit global_windows.py /var/lib/millpond/lake/iceberg/default temperature

It prints a line of JSON for each window of the last day. Unlike the cloud's windows, these include late events, and the
last digits of sums with fractions depend on the order in which Spark adds them.

With --follow it goes on, and prints a window again whenever a new snapshot has changed it. The last line of a window
counts. It computes such a window from all its events, so merged files and a restart count nothing twice.

For a table that is given by its address, Python needs pyiceberg, pyarrow and pandas.
"""

import argparse
import functools
import json
import os
import sys
import time
from collections.abc import Iterable, Iterator
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as f
from pyspark.sql.types import DoubleType, StringType, StructField, StructType, TimestampType

DAY_S = 86_400
S3_VARIABLES = {"s3.endpoint": "AWS_ENDPOINT", "s3.region": "AWS_REGION"}


def load(folder: str) -> Any:
    from pyiceberg.table import StaticTable

    # The same variables as for a node.
    settings = {key: os.environ[name] for key, name in S3_VARIABLES.items() if name in os.environ}
    return StaticTable.from_metadata(folder, settings)


def read(spark: SparkSession, table: Any, metric: str, start_s: int) -> DataFrame:
    """For a Spark without the runtimes of Iceberg and S3: pyiceberg finds the files, and the executors read them with pyarrow."""
    import pyarrow
    import pyarrow.parquet

    ids = {field.name: field.field_id for field in table.schema().fields}
    types = {"time": pyarrow.timestamp("us", "UTC"), "quality": pyarrow.string(), metric: pyarrow.float64()}
    store = table.io

    def read_files(lists: Iterable[Any]) -> Iterator[Any]:
        for path in (path for paths in lists for path in paths["path"].to_pylist()):
            file = pyarrow.parquet.ParquetFile(store.new_input(path).open())
            # Files of version 0.1.0 have only names.
            names = {int((of.metadata or {}).get(b"PARQUET:field_id", ids.get(of.name, -1))): of.name for of in file.schema_arrow}
            if ids.get(metric) in names:
                for batch in file.iter_batches(columns=[names[ids[name]] for name in types]):
                    yield pyarrow.record_batch({name: batch[names[ids[name]]].cast(kind, safe=False) for name, kind in types.items()})

    files = [[task.file.file_path] for task in table.scan(row_filter=f"time >= {start_s * 10**6}").plan_files()]
    columns = [StructField("time", TimestampType()), StructField("quality", StringType()), StructField(metric, DoubleType())]
    return spark.createDataFrame(files, "path string").mapInArrow(read_files, StructType(columns))


def changed_from(table: Any, seen: int | None) -> float:
    """The earliest second whose events may differ from those in the snapshot `seen`."""
    import pyarrow.compute
    import pyarrow.parquet

    earliest, snapshot = float("inf"), table.current_snapshot()
    while snapshot and snapshot.snapshot_id != seen:
        operation = snapshot.summary.operation.value
        if operation == "append":
            for manifest in (of for of in snapshot.manifests(table.io) if of.added_snapshot_id == snapshot.snapshot_id):
                for entry in manifest.fetch_manifest_entry(table.io):
                    file = pyarrow.parquet.ParquetFile(table.io.new_input(entry.data_file.file_path).open())
                    earliest = min(earliest, pyarrow.compute.min(file.read(["time"])["time"]).as_py().timestamp())
        elif operation != "replace":
            return 0
        snapshot = table.snapshot_by_id(snapshot.parent_snapshot_id)
    return earliest if snapshot else 0


def windows(tables: list[DataFrame], metric: str, start_s: int, seconds: int) -> dict[int, str]:
    """As JSON, by their start in milliseconds."""
    value = f.col("`" + metric.replace("`", "``") + "`")
    events = functools.reduce(DataFrame.union, (table.select("time", "quality", value) for table in tables))
    counted = events.where(
        (f.col("time") >= f.timestamp_seconds(f.lit(start_s))) & ~f.col("quality").eqNullSafe("bad") & (f.abs(value) < float("inf"))
    )
    grouped = counted.groupBy(f.unix_millis(f.window("time", f"{seconds} seconds").start).alias("start"))
    panes = grouped.agg(*(getattr(f, name)(value).alias(name) for name in ("count", "sum", "min", "max", "mean")))
    return {row[0]: row[1] for row in panes.select("start", f.to_json(f.struct("*"))).collect()}


def main(args: argparse.Namespace) -> None:
    spark = SparkSession.builder.appName("millpond-global-windows").getOrCreate()
    seen: dict[str, int] = {}
    printed: dict[int, str] = {}
    while True:
        loaded = {name: load(name) for name in args.tables if "/" in name}
        if len(loaded) == len(args.tables) and not any(args.metric in table.schema().column_names for table in loaded.values()):
            sys.exit(f"no table has a column `{args.metric}`")
        changed = min(changed_from(table, seen.get(name)) for name, table in loaded.items()) if seen else 0
        seen = {name: table.current_snapshot().snapshot_id for name, table in loaded.items()}
        oldest = time.time() - DAY_S
        if changed < float("inf"):
            start = int(max(changed, oldest)) // args.seconds * args.seconds
            tables = [read(spark, loaded[name], args.metric, start) if name in loaded else spark.table(name) for name in args.tables]
            emptied = {at: json.dumps({"start": at, "count": 0}) for at in printed if at >= start * 1000}
            for at, line in sorted((emptied | windows(tables, args.metric, start, args.seconds)).items()):
                if printed.get(at) != line:
                    printed[at] = line
                    print(line, flush=True)
        if not args.follow:
            return
        printed = {at: line for at, line in printed.items() if at >= (oldest - args.seconds) * 1000}
        time.sleep(args.pause)


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("tables", nargs="+", help="their folders or addresses, or their names in a catalog of Spark")
parser.add_argument("metric")
parser.add_argument("--seconds", type=int, default=60, help="size of the windows (default: 60)")
parser.add_argument("--follow", action="store_true", help="go on with new snapshots")
parser.add_argument("--pause", type=float, default=10, help="seconds between two looks for new snapshots (default: 10)")
arguments = parser.parse_args()
if arguments.follow and not all("/" in name for name in arguments.tables):
    parser.error("--follow needs the addresses of the tables, such as s3://BUCKET/lake/iceberg/default")
main(arguments)
