"""A press with OPC UA: opcua_server.py PORT START-MS. `Count` follows the number in the file `target`, and its history survives a kill."""

import asyncio
import datetime
import pathlib
import sys
from typing import Any

from asyncua import Server, ua, uamethod
from asyncua.crypto.cert_gen import setup_self_signed_certificate
from asyncua.crypto.permission_rules import User, UserRole
from cryptography.x509.oid import ExtendedKeyUsageOID


class Users:
    def get_user(self, _server: Any, username: Any = None, password: Any = None, certificate: Any = None) -> Any:
        return User(role=UserRole.User) if (username, password) in [(None, None), ("node", "secret")] else None


def counted(n: int) -> Any:
    at = datetime.datetime.fromtimestamp(int(sys.argv[2]) / 1000, datetime.UTC) + datetime.timedelta(microseconds=1237 * n)
    return ua.DataValue(ua.Variant(n, ua.VariantType.Int32), SourceTimestamp=at)


async def main() -> None:
    server = Server(user_manager=Users())
    await server.init()
    server.set_endpoint(f"opc.tcp://127.0.0.1:{sys.argv[1]}")
    key, certificate, target = (pathlib.Path(name) for name in ("server.pem", "server.der", "target"))
    await setup_self_signed_certificate(key, certificate, server.get_application_uri(), "press", [ExtendedKeyUsageOID.SERVER_AUTH], {})
    await server.load_certificate(certificate)
    await server.load_private_key(key)
    press = await (await server.nodes.objects.add_folder(2, "Line1")).add_object(2, "Press")
    oil = await (await press.add_object(2, "Oil")).add_variable("ns=2;s=Oil", "2:Temperature", 21.3, ua.VariantType.Float)
    await oil.add_property(2, "EngineeringUnits", ua.EUInformation(DisplayName=ua.LocalizedText("°C")))
    await press.add_variable(2, "Forces", [1.5, 2.5])

    async def unplug(_: Any, n: int) -> int:
        await oil.write_value(ua.DataValue(None, ua.StatusCode(ua.StatusCodes.BadSensorFailure)))
        return 2 * n

    await press.add_method(2, "Unplug", uamethod(unplug), [ua.VariantType.Int16], [ua.VariantType.Int64])
    count, history = await press.add_variable(2, "Count", 0, ua.VariantType.Int32), server.iserver.history_manager.storage
    history.max_history_data_response_size = 70
    await history.new_historized_node(count.nodeid, None)
    await count.write_attribute(ua.AttributeIds.Historizing, ua.DataValue(ua.Variant(True)))
    for level in (ua.AttributeIds.AccessLevel, ua.AttributeIds.UserAccessLevel):
        await count.set_attr_bit(level, ua.AccessLevel.HistoryRead)
    n = 0

    async def advance() -> None:
        nonlocal n
        await history.save_node_value(count.nodeid, counted(n))
        await count.write_value(counted(n))
        n += 1

    while n < int(target.read_text()):
        await advance()
    async with server:
        while True:
            await asyncio.sleep(0.005)
            if n < int(target.read_text() or 0):
                await advance()


asyncio.run(main())
