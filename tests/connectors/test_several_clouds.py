"""Two cloud nodes with one archive and one topic in Kafka.

Needs Python with tests/requirements.txt, and kcat.
"""

import json

from pyiceberg.table import StaticTable
from servers import Kafka
from support import ALL, ROOT, Case, Node, until


class Clouds(Case):
    def test_another_node_goes_on_and_the_site_returns(self) -> None:
        kafka, lake = Kafka(self), self.folder / "lake"
        config = (ROOT / "deploy/scale/cloud.toml").read_text().split("[cloud.iceberg]")[0].replace('"protobuf"', '"json"')
        config = (
            config.replace("s3://millpond-eu/lake", str(lake)).replace("kafka://kafka-1,kafka-2,kafka-3", kafka.url).replace('"1m"', '"1s"')
        )
        first = Node(self, config, "first", role="cloud")
        clouds = {node.site: node for node in (first, Node(self, config, "second", role="cloud", joins=first))}
        sites = [Node(self, "", name, in_site=True) for name in ("mill", "forge")]
        for site in sites:
            for cloud in clouds.values():
                site.deliver_to(cloud, "--spread", *(f"--uplink={address}" for address in clouds))

        def connected() -> str:
            return "".join(uplink["connected"] or "" for uplink in sites[0].call("/v1/uplinks")["uplinks"])

        def send(start: int) -> None:
            for n, site in enumerate(sites):
                site.send(range(start + n, start + 1000, 2))

        def table() -> list[int]:
            return sorted(StaticTable.from_metadata(str(lake / "iceberg/default")).scan().to_arrow()["n"].to_pylist())

        def topic() -> list[int]:
            items = (json.loads(message["payload"]) for message in kafka.read("millpond.raw"))
            return sorted({item["key"]: item["item"]["metrics"]["n"] for item in items}.values())

        trust = (sites[0].data / "identity/trusted/cloud.toml").read_text()
        preferred = clouds[min(clouds, key=trust.index)]
        send(0)
        until("the first events", lambda: table() == ALL[:1000] and connected() == preferred.site)
        send(1000)
        preferred.kill()
        send(2000)
        until("the other node", lambda: table() == ALL)
        preferred.start()
        until("the return", lambda: connected() == preferred.site)
        send(3000)
        until("each event once", lambda: table() == topic() == list(range(4000)))
        for cloud in clouds.values():
            until("its queries", lambda cloud=cloud: cloud.values("press-0", "n") == list(range(0, 4000, 10)))  # type: ignore[misc]
