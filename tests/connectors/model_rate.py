"""How fast a node runs the example model on one core: MILLPOND=PROGRAM python model_rate.py [EVENTS]"""

import os
import sys
import time

from support import START, Case, Node, until
from test_models import INPUTS, model
from train_faults import readings, train

COUNT = int(sys.argv[1]) if len(sys.argv) > 1 else 300_000
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
case = Case()
case.setUp()
try:
    train(case.folder / "faults.onnx")
    node, rows = Node(case, model("faults", INPUTS)), readings(COUNT, seed=2)
    event = '{{"device":"press-{}","ts":{},"load":{:.2f},"temperature":{:.2f},"vibration":{:.2f}}}\n'
    events = [event.format(n % 100, START + n, *row).encode() for n, row in enumerate(rows)]
    until("the model", lambda: node.metric("source_up"))
    began = time.monotonic()
    for first in range(0, COUNT, 5000):
        node.call("/v1/telemetry", b"".join(events[first : first + 5000]))
    until("the results", lambda: node.metric("source_events_total") == COUNT)
    print(f"node, from the request to the stored result: {COUNT / (time.monotonic() - began):,.0f} per second")
    # After `support` has turned its telemetry off.
    import onnxruntime

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session, began = onnxruntime.InferenceSession(case.folder / "faults.onnx", options), time.monotonic()
    for first in range(0, COUNT, 256):
        session.run(None, {"X": rows[first : first + 256]})
    print(f"ONNX Runtime alone: {COUNT / (time.monotonic() - began):,.0f} per second")
finally:
    case.doCleanups()
