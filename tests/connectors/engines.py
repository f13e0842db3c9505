"""DuckDB and Spark, as readers of the archive's tables."""

import json
import os
import pathlib
import sys
import sysconfig
from typing import Any

import duckdb
from support import ROOT

SPARK_JOB = [sys.executable, ROOT / "deploy/scale/global_windows.py"]
SPARK_ENV = os.environ | {
    "SPARK_LOCAL_IP": "127.0.0.1",
    "PYSPARK_PYTHON": sys.executable,
    "PYSPARK_SUBMIT_ARGS": "--master local[1] -c spark.ui.enabled=false pyspark-shell",
}


def rows(query: str) -> list[Any]:
    extensions = pathlib.Path(sysconfig.get_path("purelib"), "duckdb_ext/extensions")
    database = duckdb.connect(config={"extension_directory": str(extensions), "autoinstall_known_extensions": False})
    return database.execute(f"LOAD avro; LOAD iceberg; {query}").fetchall()


def sql(query: str) -> Any:
    return rows(query)[0]


def windows_in(output: str) -> dict[int, Any]:
    """What the job for Spark has printed last for each start."""
    lines = [line for line in output.splitlines() if line.startswith("{") and line.endswith("}")]
    return {row.pop("start"): row for row in map(json.loads, lines)}
