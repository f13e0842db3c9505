"""The limits of a manufacturer's list of registers, over HTTP and on the command line.

Needs Python.
"""

import gzip
import io
import pathlib
import re
import zipfile

from support import MILLPOND, Case, Node, run

PATH = "/v1/setup/registers?numbering=zero"
HEADER = b"name,address\n"


def registers(count: int) -> bytes:
    return HEADER + b"".join(b"r%d,%d\n" % (number, number) for number in range(count))


def zipped(content: bytes) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("xl/sharedStrings.xml", content)
    return file.getvalue()


def peak_mib(node: Node) -> int:
    [kib] = re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.child.pid}/status").read_text())
    return int(kib) >> 10


class RegisterLists(Case):
    def test_a_file_beyond_a_limit_is_refused_with_the_limit(self) -> None:
        node = Node(self, "")
        before = peak_mib(node)
        for file, reason in [
            (gzip.compress(HEADER + b"flow,100\n" * 3_000_000), "text is larger than 4194304 bytes"),
            (gzip.compress(HEADER + b"\n" * 30_000_000), "text is larger than 4194304 bytes"),
            (zipped(b" " * (33 << 20)), "workbook is larger than 33554432 bytes"),
            (registers(20_001), "more than 20000 rows"),
            (gzip.compress((b"," * 1_000_000 + b"x\n") * 4), "more than 500000 cells"),
        ]:
            expected = f"(?s)too large for a list of registers: .*{reason}.*is this the right file"
            self.assertRaisesRegex(OSError, expected, node.call, PATH, file)
            (self.folder / "list").write_bytes(file)
            self.assertRaisesRegex(AssertionError, expected, run, MILLPOND, "import", "registers", self.folder / "list", "--numbering=zero")
        assert peak_mib(node) - before < 128

    def test_a_total_row_is_no_register(self) -> None:
        found = Node(self, "").call(PATH, b"name,address,type\nflow,100,u16\nTotal,101,u32\nTotal,2,\n")
        assert [register["address"] for register in found["registers"]] == [100, 101] and not found["unreadable"]

    def test_the_longest_list_is_read(self) -> None:
        assert len(Node(self, "").call(PATH, gzip.compress(registers(19_999)))["registers"]) == 19_999

    def test_repeated_names_and_long_titles_do_not_multiply(self) -> None:
        node = Node(self, "")
        repeated = node.call(PATH, HEADER + b"flow,100\n" * 1000)
        assert [register["name"] for register in repeated["registers"][:2]] == ["flow", "flow_100"]
        assert repeated["unreadable"][-1] == [1001, "too many rows have this name and this address"]
        [[_, reason]] = node.call(PATH, b"name,address,unit,scale (" + b"x" * 100_000 + b")\nflow,100,V,much\n")["unreadable"]
        assert len(reason) < 500
