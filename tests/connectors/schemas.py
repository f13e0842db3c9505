"""Draws schemas of Protobuf and Avro with messages, which Google's library and fastavro encode."""

import io
import pathlib
import random
import sys
from typing import Any

import fastavro
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from support import START, run

NAMES = ["oil", "amps", "flow", "level", "count", "mode", "door", "speed", "load", "cycle"]
# Digits are missing, because they are text in a format and a number in its JSON twin.
WORDS = ["", "running", "Öl", "A12", "a,b"]
BITS = {"int32": 31, "int64": 63, "sint32": 31, "sint64": 63, "sfixed32": 31, "sfixed64": 63, "int": 31, "long": 63}
UNSIGNED_BITS = {"uint32": 32, "uint64": 63, "fixed32": 32, "fixed64": 63}
STATES = ["IDLE", "RUNNING", "FAULT"]


def compiled(file: pathlib.Path, name: str) -> Any:
    """The class of a message of a `.proto`."""
    found = file.with_suffix(".set")
    run(sys.executable, "-m", "grpc_tools.protoc", f"-I{file.parent}", "--include_imports", f"-o{found}", file)
    pool = descriptor_pool.DescriptorPool()
    for one in descriptor_pb2.FileDescriptorSet.FromString(found.read_bytes()).file:
        pool.Add(one)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


def scalar(dice: random.Random, kind: str) -> Any:
    if kind in ("float", "double"):
        return dice.choice([0, round(dice.uniform(-500, 500), 3 if kind == "float" else 9)])
    if kind in BITS:
        return dice.choice([0, -1, dice.randrange(-(2 ** BITS[kind]), 2 ** BITS[kind])])
    if kind in UNSIGNED_BITS:
        return dice.choice([0, 300, dice.randrange(2 ** UNSIGNED_BITS[kind])])
    if kind == "google.protobuf.Timestamp":
        return "2020-05-04T10:00:00" + dice.choice(["", ".250", ".000000007"]) + "Z"
    if kind == "google.protobuf.Struct":
        return {"gear": dice.randrange(5), "tool": {"worn": dice.random() < 0.5}}
    choices: dict[str, list[Any]] = {"string": WORDS, "State": STATES, "google.protobuf.DoubleValue": [0, 1.5]}
    return dice.choice(choices.get(kind, [False, True]))


class Protobuf:
    SCALARS = [*BITS.keys() - {"int", "long"}, *UNSIGNED_BITS, "float", "double", "bool", "string", "State"]
    KINDS = sorted(SCALARS) + [f"google.protobuf.{name}" for name in ("Timestamp", "Struct", "DoubleValue")]

    def __init__(self, dice: random.Random, folder: pathlib.Path) -> None:
        self.dice = dice
        self.messages: dict[str, list[tuple[str, str, str]]] = {}
        imports = "".join(f'import "google/protobuf/{name}.proto";\n' for name in ("timestamp", "struct", "wrappers"))
        states = "".join(f"{state} = {number}; " for number, state in enumerate(STATES))
        self.text = f'syntax = "proto3";\npackage plant;\n{imports}enum State {{ {states}}}\n'
        self.declare("Reading", "int64 ts = 1; int32 n = 2;", 2)
        (folder / "reading.proto").write_text(self.text)
        self.message = compiled(folder / "reading.proto", "plant.Reading")

    def declare(self, message: str, head: str, levels: int) -> None:
        fields = self.messages[message] = []
        lines = []
        names = self.dice.sample(NAMES, self.dice.randint(1, 6))
        for name, number in zip(names, self.dice.sample(range(3, 3000), len(names)), strict=True):
            kind = self.dice.choice(self.KINDS)
            if levels and self.dice.random() < 0.3:
                kind = f"{message}{name.title()}"
                self.declare(kind, "", levels - 1)
            label = self.dice.choice(["", "", "", "optional", "repeated", "map", "oneof"])
            declared = {"map": f"map<string, {kind}>", "oneof": f"oneof {name}_or {{ {kind}"}.get(label, f"{label} {kind}")
            lines.append(f"{declared} {name} = {number};" + " }" * (label == "oneof"))
            fields.append((name, label, kind))
        self.text += f"message {message} {{ {head} {' '.join(lines)} }}\n"

    def value(self, kind: str) -> Any:
        if kind not in self.messages:
            return scalar(self.dice, kind)
        fields: dict[str, Any] = {}
        for name, label, inner in self.messages[kind]:
            some = {key: self.value(inner) for key in self.dice.sample(NAMES, self.dice.randrange(3))}
            if some:
                fields[name] = some if label == "map" else list(some.values()) if label == "repeated" else self.value(inner)
        return fields

    def twins(self, n: int) -> tuple[bytes, Any]:
        message = json_format.ParseDict(self.value("Reading") | {"ts": START + n, "n": n}, self.message())
        twin = json_format.MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
        return message.SerializeToString(), twin


class Avro:
    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.count = 0
        self.schema = self.record(2)
        self.schema["fields"][:0] = [{"name": "ts", "type": {"type": "long", "logicalType": "timestamp-millis"}}, {"name": "n", "type": "int"}]

    def named(self, kind: str, **keys: Any) -> Any:
        self.count += 1
        return {"type": kind, "name": f"T{self.count}", "namespace": "plant", **keys}

    def record(self, levels: int) -> Any:
        names = self.dice.sample(NAMES, self.dice.randint(1, 6))
        return self.named("record", fields=[{"name": name, "type": self.type(levels)} for name in names])

    def type(self, levels: int) -> Any:
        inner: Any = self.dice.choice(["int", "long", "float", "double", "boolean", "string", self.named("enum", symbols=STATES)])
        if levels and self.dice.random() < 0.3:
            inner = self.record(levels - 1)
        return self.dice.choice([inner, inner, ["null", inner], {"type": "array", "items": inner}, {"type": "map", "values": inner}])

    def value(self, of: Any) -> Any:
        if isinstance(of, list):
            return self.value(self.dice.choice(of))
        if isinstance(of, str):
            return None if of == "null" else scalar(self.dice, of)
        if of["type"] == "record":
            return {field["name"]: self.value(field["type"]) for field in of["fields"]}
        if of["type"] in ("enum", "long"):
            return scalar(self.dice, "State")
        some = {key: self.value(of.get("items") or of["values"]) for key in self.dice.sample(NAMES, self.dice.randrange(3))}
        return some if of["type"] == "map" else list(some.values())

    def twins(self, n: int) -> tuple[bytes, Any]:
        """Some are files, and some in Avro's JSON."""
        record = self.value(self.schema) | {"ts": START + n, "n": n}
        out = io.BytesIO()
        if n % 5 == 3:
            fastavro.writer(out, self.schema, [record], codec=self.dice.choice(["null", "deflate"]))
        elif n % 5 == 4:
            text = io.StringIO()
            fastavro.json_writer(text, self.schema, [record])
            out.write(text.getvalue().encode())
        else:
            fastavro.schemaless_writer(out, self.schema, record)
        return out.getvalue(), record
