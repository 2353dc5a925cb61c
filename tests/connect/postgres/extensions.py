"""The types of pgvector and PostGIS. The connector sees only a type's name and text, so base types stand in."""

from base64 import b64encode

from capture import Capture

WITH_SRID = "0101000020E6100000000000000000F03F0000000000000040"
BIG_ENDIAN = "00000000013FF00000000000004000000000000000"


def create_type(it: Capture, name: str, delimiter: str) -> None:
    it.sql(f"""CREATE TYPE {name};
               CREATE FUNCTION {name}_in(cstring) RETURNS {name} LANGUAGE internal IMMUTABLE STRICT AS 'textin';
               CREATE FUNCTION {name}_out({name}) RETURNS cstring LANGUAGE internal IMMUTABLE STRICT AS 'textout';
               CREATE TYPE {name} (INPUT = {name}_in, OUTPUT = {name}_out, LIKE = text, DELIMITER = '{delimiter}')""")


def spatial(text: str, srid: int | None) -> dict:
    return {"wkb": b64encode(bytes.fromhex(text)).decode(), "srid": srid}


def vectors_and_geometries_are_mapped_on_request(it: Capture) -> None:
    for name in "vector", "halfvec", "sparsevec", "geometry", "geography":
        create_type(it, name, ":" if name.startswith("geo") else ",")
    it.sql(f"""CREATE TABLE t (id int PRIMARY KEY, v vector NOT NULL, h halfvec, s sparsevec NOT NULL,
                               g geometry NOT NULL, places geography[]);
               INSERT INTO t VALUES (1, '[1,-2e-05]', '[0.5]', '{{1:2.5,7:1}}/9', '{BIG_ENDIAN}',
                                     '{{{WITH_SRID}:NULL}}')""")
    it.start()
    it.expect("t", [("r", 1)])

    it.stop()
    it.start({"include.extension.datatypes": True})
    it.resume()
    it.sql("UPDATE t SET id = 2")
    it.expect("t", [("r", 1), ("d", 1), ("c", 2)])
    mapped = {"id": 2, "v": [1, -2e-05], "h": [0.5], "s": {"dimensions": 9, "vector": [[1, 2.5], [7, 1]]},
              "g": spatial(BIG_ENDIAN, None) | {"extensions": None}, "places": [spatial(WITH_SRID, 4326), None]}
    rows = [event["after"] for event in it.events("t")]
    texts = {"id": 1, "v": "[1,-2e-05]", "h": "[0.5]", "s": "{1:2.5,7:1}/9", "g": BIG_ENDIAN,
             "places": f"{{{WITH_SRID}:NULL}}"}
    assert rows == [texts, None, mapped], rows


CHECKS = [vectors_and_geometries_are_mapped_on_request]
