"""Models, with ONNX Runtime from its Python package.

Needs Python with tests/requirements.txt.
"""

import os
import pathlib
import sysconfig

import numpy
import onnx.parser
from firmware import Firmware, rollout
from support import START, Node, until
from train_faults import readings, train

os.environ["ORT_DYLIB_PATH"] = str(next(pathlib.Path(sysconfig.get_path("purelib")).glob("onnxruntime/capi/libonnxruntime.so*")))
INPUTS = ["load", "temperature", "vibration"]
# With an input of n, these take n numbers of memory, and n rounds.
GREEDY = (
    "n = Cast<to = 7>(x) one = Constant<value_ints = [1]>() s = Reshape(n, one) all = ConstantOfShape(s) t = ReduceSum(all) y = Add(x, t)"
)
SLOW = """n = Cast<to = 7>(x) m = Squeeze(n) go = Constant<value = bool {1}>()
    y = Loop(m, go, x) <body = round (int64 i, bool c, float[1, 1] a) => (bool d, float[1, 1] b) { d = Identity(c) b = Abs(a) }>"""


def graph(body: str) -> bytes:
    text = f'<ir_version: 8, opset_import: ["": 17]> g (float[1, 1] x) => (float[1, 1] y) {{ {body} }}'
    return onnx.parser.parse_model(text).SerializeToString()


def model(name: str, inputs: list[str], more: str = "") -> str:
    return f'[[models]]\nname = "{name}"\nfile = "{name}.onnx"\ninputs = {inputs}\n{more}\n'


class Models(Firmware):
    def start(self, config: str, working: int = 1, **bodies: str) -> Node:
        for name, body in bodies.items():
            (self.folder / f"{name}.onnx").write_bytes(graph(body))
        node = Node(self, config)
        until("the models", lambda: node.metric("source_up") == working)
        return node

    def test_the_example_gives_the_answers_of_scikit_learn_once(self) -> None:
        forest, rows = train(self.folder / "faults.onnx"), readings(3000, seed=2)
        node = self.start(model("faults", INPUTS))
        events = [{"device": "press", "ts": START + n} | dict(zip(INPUTS, row, strict=True)) for n, row in enumerate(rows.tolist())]
        cursor = (node.data / "sinks/model.faults").read_bytes()
        node.call("/v1/telemetry", [*events[:1500], {"device": "press", "load": 1}, events[0] | {"ts": START + 5000, "quality": "bad"}])
        until("the first results", lambda: len(node.values("faults.press", "label")) == 1500)
        node.kill()
        (node.data / "sinks/model.faults").write_bytes(cursor)
        node.start()
        node.call("/v1/telemetry", events[1500:])
        until("all results", lambda: len(node.values("faults.press", "label")) >= 3000)
        self.assertEqual(node.values("faults.press", "label"), forest.predict(rows).tolist())
        found = [node.values("faults.press", f"probabilities_{n}") for n in range(3)]
        numpy.testing.assert_allclose(found, forest.predict_proba(rows).T, atol=1e-6)

    def test_a_model_reads_the_streams_that_it_names_and_its_results_are_forgotten_with_their_device(self) -> None:
        stream = '[[streams]]\nname = "next"\nset.n = "n + 1"\ninto = "next.{device}"\n'
        models = model("plain", ["n"]) + model("named", ["n"], 'devices = ["next.*"]')
        node = self.start(stream + models, 2, plain="y = Add(x, x)", named="y = Add(x, x)")
        node.call("/v1/telemetry", {"device": "press", "n": 3})
        until("results", lambda: [node.values(name, "y") for name in ("plain.press", "named.next.press")] == [[6], [8]])
        self.assertEqual(node.values("plain.next.press", "y"), [])
        node.cli("device", "forget", "press")
        until("the erasure", lambda: not node.values("plain.press", "y") and not node.values("named.next.press", "y"))

    def test_a_model_runs_on_panes(self) -> None:
        window = '[[windows]]\nname = "minute"\nsize = "1m"\nidle_after = "1s"\n'
        node = self.start(window + model("twice", ["n.max"], 'window = "minute"'), twice="y = Add(x, x)")
        node.send(range(100))
        assert until("a result", lambda: node.values("twice.press-3", "y")) == [186]

    def test_failing_models_stop_neither_events_nor_other_models(self) -> None:
        self.write("broken.onnx", "no model")
        config = "".join(model(name, ["n"], 'timeout = "2s"') for name in ("broken", "greedy", "slow", "twice"))
        node = self.start(config, 3, greedy=GREEDY, slow=SLOW, twice="y = Add(x, x)")
        node.call("/v1/telemetry", {"device": "press", "n": 2**27})
        until("the limits", lambda: node.metric("sink_rejected_items_total") == 2)
        node.call("/v1/telemetry", {"device": "press", "n": 3})
        until("results", lambda: [node.values(f"{name}.press", "y") for name in ("greedy", "slow", "twice")] == [[3], [3], [2**28, 6]])
        until("an alert", lambda: ("millpond-source-down", "model.broken", "firing") in node.alerts())

    def test_a_model_is_rolled_out_and_one_that_does_not_load_is_not(self) -> None:
        node = self.start(model("m", ["n"], f'public_key = "{self.public}"'), m="y = Add(x, x)")
        for version, content, phase in [("2", graph("y = Mul(x, x)"), "done"), ("3", b"no model", "rolled_back")]:
            self.add(node, version, content, "model.m")
            node.cli("firmware", "rollout", version, "--healthy-for=0s")
            until("its end", lambda: rollout(node)["phase"] != "running")
            assert rollout(node)["phase"] == phase
        node.restart()
        node.call("/v1/telemetry", {"device": "press", "n": 5})
        assert until("a result", lambda: node.values("m.press", "y")) == [25]
