"""Single Kafka requests. A client would stop at its first denial, and so never send most of them."""

import dataclasses
import datetime
import io
import struct
import typing

from harness.ports import connect
from inventory import KAFKA_APIS
from kio.index import load_request_schema, load_response_schema
from kio.schema.index import api_key_map, schema_name_map
from kio.serial import entity_reader, entity_writer

TIMEOUT = datetime.timedelta(seconds=30)
# By Kafka's type, for fields without a default. Numbers and booleans are 0.
BLANKS = {"string": "", "bytes": b"", "records": b"", "uuid": None, "timedelta_i32": TIMEOUT, "timedelta_i64": TIMEOUT}


class Connection:
    """An authenticated connection to the broker."""

    def __init__(self, user):
        self.socket = user.platform.tls.wrap_socket(connect(user.platform.bootstrap, 60), server_hostname="127.0.0.1")
        self.input = self.socket.makefile("rb")
        self.versions = {api.api_key: api.max_version for api in self.call("ApiVersions", 0).api_keys}
        self.call("SaslHandshake", 1, mechanism="PLAIN")
        response = self.call("SaslAuthenticate", 2, auth_bytes=f"\0{user.name}\0{user.password}".encode())
        assert not response.error_code, response

    def close(self):
        self.input.close()
        self.socket.close()

    def call(self, api, version=None, **values):
        """Sends the request that `build` makes of the values, and returns the decoded response."""
        if version is None:
            version = self.newest_version(KAFKA_APIS[api])
        schema = load_request_schema(KAFKA_APIS[api], version)
        body = io.BytesIO()
        entity_writer(schema)(body, build(schema, values))

        encoded = self.exchange(api, version, body.getvalue(), schema.__flexible__)
        response, _ = entity_reader(load_response_schema(KAFKA_APIS[api], version))(encoded, 0)
        return response

    def newest_version(self, key):
        return min(self.versions[key], max(schema_name_map[api_key_map[key]]))

    def exchange(self, api, version, body, is_flexible=True):
        """Returns the body of the response."""
        tagged_fields = b"\0" if is_flexible else b""
        # The correlation id is 0, and the client id is null.
        frame = struct.pack(">hhih", KAFKA_APIS[api], version, 0, -1) + tagged_fields + body
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)

        size = self.input.read(4)
        if not size:
            raise ConnectionResetError(f"the broker has closed the connection instead of responding to {api}")
        return self.input.read(int.from_bytes(size))[4 + len(tagged_fields):]


def build(schema, values):
    """A message whose fields, at any depth, have the value for their name, or else for their type such as TopicName."""
    return schema(**{field.name: build_field(field, values) for field in dataclasses.fields(schema)})


def build_field(field, values):
    """An array has one element, unless it is given by its name."""
    if field.name in values:
        return values[field.name]

    element_type = field.type
    while arguments := typing.get_args(element_type):
        element_type = arguments[0]

    if element_type.__name__ in values:
        element = values[element_type.__name__]
    elif field.default not in (dataclasses.MISSING, ()):
        return field.default
    elif dataclasses.is_dataclass(element_type):
        element = build(element_type, values)
    else:
        element = BLANKS.get(field.metadata["kafka_type"], 0)
    return (element,) if str(field.type).startswith("tuple") else element


def compact(text):
    """A compact string of less than 127 bytes."""
    return bytes([len(text) + 1]) + text.encode()
