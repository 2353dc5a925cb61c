"""Seeded Avro schemas, mutations of them, and values in Avro's JSON encoding."""

import contextlib
import copy
import json

DEPENDENCY = {"type": "enum", "name": "lib.Unit", "symbols": ["KG", "LB"]}
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LOGICAL = {"int": ["date", "time-millis"], "long": ["timestamp-millis", "time-micros", "other"], "string": ["uuid"]}
PROMOTIONS = {"int": PRIMITIVES[3:6], "long": PRIMITIVES[4:6], "float": ["double"], "bytes": ["string"]}
DECIMAL = {"logicalType": "decimal", "precision": 5}
TEXTS = ["", "plain", 'a "b" \\ /* c */', "größe \U0001f600", "\n\t\x1f\x7f"]
PROPERTIES = [*TEXTS, None, True, 7, 2**40, 1.5, 1e-7, 2.5e10, [1, "x"], {"z": 1, "a": {"y": [], "b": 0.25}}]


def kind(schema):
    return "union" if isinstance(schema, list) else schema["type"] if isinstance(schema, dict) else schema


class Generator:
    """Creates one pair. A type is referred to by its full name, and has the type of that name in `defined`."""

    def __init__(self, rng):
        self.rng, self.defined, self.serial = rng, {"lib.Unit": DEPENDENCY}, 0

    def chance(self, probability):
        return self.rng.random() < probability

    def fresh(self, prefix):
        self.serial += 1
        return f"{prefix}{self.serial}"

    def decorated(self, attributes):
        for key in ["doc", "connect.name", "zone"]:
            if self.chance(0.1):
                attributes[key] = self.rng.choice(TEXTS if key == "doc" else PROPERTIES)
        return dict(self.rng.sample(list(attributes.items()), len(attributes)))

    def primitive(self):
        name = self.rng.choice(PRIMITIVES)
        if self.chance(0.6):
            return name
        if name == "bytes":
            return self.decorated({"type": name, **DECIMAL, "scale": self.rng.randrange(7)})
        logical = {"logicalType": self.rng.choice(LOGICAL[name])} if name in LOGICAL else {}
        return self.decorated({"type": name, **logical})

    def schema(self, depth, namespace, in_union=False):
        shapes = ["primitive"] * 4 + ["enum", "fixed", "reference"]
        if depth:
            shapes += ["record", "record", "array", "map"] + ([] if in_union else ["union"] * 3)
        shape = self.rng.choice(shapes)
        if shape == "primitive":
            return self.primitive()
        if shape == "reference":
            return self.rng.choice(list(self.defined))
        if shape == "union":
            branches = [self.schema(depth - 1, namespace, True) for _ in range(self.rng.randrange(1, 4))]
            branches.insert(self.rng.randrange(2), "null" if self.chance(0.6) else "boolean")
            unique = {}
            for branch in branches:
                unique.setdefault(self.branch_name(branch), branch)
            return list(unique.values()) if len(unique) > 1 else branches[0]
        if shape in ("array", "map"):
            inner = "items" if shape == "array" else "values"
            return self.decorated({"type": shape, inner: self.schema(depth - 1, namespace)})
        return self.named(shape, depth, namespace)

    def named(self, shape, depth, enclosing):
        simple, namespace = self.fresh("T"), self.rng.choice([enclosing, enclosing, "a", "b.c"])
        full = f"{namespace}.{simple}".lstrip(".")
        spellings = [{"name": full}, {"name": simple, "namespace": namespace}]
        spellings += [{"name": simple}] if namespace == enclosing else []
        schema = self.defined[full] = self.decorated({"type": shape, **self.rng.choice(spellings)})
        if self.chance(0.1):
            schema["aliases"] = ["Z", "other.Y", "B"]
        if shape == "record":
            schema["fields"] = [self.field(depth - 1, namespace) for _ in range(self.rng.randrange(1, 5))]
        elif shape == "enum":
            schema["symbols"] = self.rng.sample("ABCDE", self.rng.randrange(2, 5))
            schema.update({"default": schema["symbols"][0]} if self.chance(0.3) else {})
        else:
            schema.update({"size": self.rng.randrange(6), **(DECIMAL if self.chance(0.3) else {})})
        return schema

    def field(self, depth, namespace):
        field = {"name": self.fresh("f"), "type": self.schema(depth, namespace)}
        # Java's decoders overflow their stack on a record that always contains itself.
        if isinstance(field["type"], str) and self.defined.get(field["type"], {}).get("type") == "record":
            field["type"] = ["null", field["type"]]
        if self.chance(0.5):
            self.set_default(field)
        if self.chance(0.1):
            field["order"] = self.rng.choice(["ascending", "DESCENDING", "ignore"])
        return self.decorated(field)

    def set_default(self, field):
        """Only a valid one, since Java's `normalize` drops the others."""
        first = field["type"][0] if kind(field["type"]) == "union" else field["type"]
        field.pop("default", None)
        if kind(first) in PRIMITIVES:
            field["default"] = self.value(first)

    def branch_name(self, schema):
        return next((name for name, known in self.defined.items() if known is schema), kind(schema))

    def value(self, schema, depth=0):
        """Raises RecursionError if the value of a recursive type grows too deep."""
        if depth > 12:
            raise RecursionError
        rng, schema = self.rng, self.defined.get(schema, schema) if isinstance(schema, str) else schema
        shape, count = kind(schema), rng.choice([0, 1, 3, 20][: max(1, 5 - depth)])
        if shape == "union":
            branch = rng.choice(schema)
            return None if kind(branch) == "null" else {self.branch_name(branch): self.value(branch, depth + 1)}
        if shape == "record":
            return {field["name"]: self.value(field["type"], depth + 1) for field in schema["fields"]}
        if shape == "array":
            return [self.value(schema["items"], depth + 2) for _ in range(count)]
        if shape == "map":
            return {f"k{index}": self.value(schema["values"], depth + 2) for index in range(count)}
        if shape in ("bytes", "fixed"):
            return self.binary(schema if isinstance(schema, dict) else {}).decode("latin-1")
        if shape in ("int", "long"):
            bits = rng.randrange(32 if shape == "int" else 64)
            return rng.randrange(-(2**bits), 2**bits)
        scalars = {"null": [None], "boolean": [False, True], "string": TEXTS, "float": [0, -1.5, 0.1, 3e9]}
        scalars["double"] = [1, rng.random(), -1e-5, 1.25e300]
        return rng.choice(schema["symbols"] if shape == "enum" else scalars[shape])

    def binary(self, schema):
        size = schema.get("size", self.rng.randrange(4))
        if "precision" not in schema or schema.get("size", 3) < 3 or schema.get("scale", 0) > 5:
            return self.rng.randbytes(size)
        unscaled = self.rng.randint(-99999, 99999) >> self.rng.randrange(17)
        shortest = max(unscaled, ~unscaled).bit_length() // 8 + 1
        return unscaled.to_bytes(schema.get("size", shortest), "big", signed=True)

    def mutate(self, holder, key):
        schema, rng = holder[key], self.rng
        shape = kind(schema)
        if self.chance(0.1) and shape != "union":
            holder[key] = rng.sample([schema, "null"], 2)
        elif shape == "union":
            replacements = [schema[1:] or schema, schema[::-1], [*schema, self.primitive()], schema[0]]
            holder[key] = rng.choice(replacements)
        elif shape in ("record", "enum", "fixed") and self.chance(0.3):
            if self.chance(0.6):
                schema["aliases"] = [schema["name"]]
            schema["name"] = rng.choice([self.fresh("N"), "moved." + schema["name"].split(".")[-1]])
        elif shape == "record":
            self.mutate_fields(schema["fields"])
        elif shape == "enum":
            schema["symbols"] = rng.choice([schema["symbols"][:-1], [*schema["symbols"], "F"]])
        elif shape == "fixed":
            schema["size"] += rng.choice([-1, 1])
        elif shape in PROMOTIONS and self.chance(0.7):
            holder[key] = rng.choice(PROMOTIONS[shape])
        else:
            holder[key] = self.primitive() if self.chance(0.5) else [schema, "null"]

    def mutate_fields(self, fields):
        change = self.rng.choice(["add", "remove", "rename", "alias", "merge", "shuffle"]) if fields else "add"
        if change == "add":
            fields.append(self.field(0, "a"))
        elif change == "remove":
            fields.remove(self.rng.choice(fields))
        elif change == "shuffle":
            self.rng.shuffle(fields)
        else:
            field = self.rng.choice(fields)
            aliases = {"rename": [], "alias": [field["name"], "a"], "merge": [other["name"] for other in fields]}
            field["aliases"] = aliases[change]
            field["name"] = self.fresh("g")


def places(holder, key):
    """Every place that holds a type, as its container and its key there."""
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        for index in range(len(schema)):
            yield from places(schema, index)
    elif isinstance(schema, dict):
        for inner in sorted({"items", "values"} & schema.keys()):
            yield from places(schema, inner)
        for field in schema.get("fields", []):
            yield from places(field, "type")


def case(rng):
    """A reader and a writer, of which a few are invalid, and for some a value of the writer."""
    generator = Generator(rng)
    original = generator.named("record", 3, "") if generator.chance(0.8) else generator.schema(3, "")
    mutated = [copy.deepcopy(original)]
    result = {"dependency": json.dumps(DEPENDENCY)}
    if generator.chance(0.1):
        with contextlib.suppress(RecursionError):
            result["value"] = json.dumps(generator.value(original))
    for _ in range(rng.choice([1, 1, 1, 2])):
        candidates = list(places(mutated, 0))
        weights = [4 if kind(holder[key]) in ("record", "enum", "union") else 1 for holder, key in candidates]
        generator.mutate(*rng.choices(candidates, weights)[0])
    for holder, key in places(mutated, 0):
        if key == "type" and "default" in holder:
            generator.set_default(holder)
    pair = [mutated[0], original] if "value" in result or generator.chance(0.7) else [original, mutated[0]]
    result["reader"], result["writer"] = (json.dumps(schema, indent=rng.choice([None, 1])) for schema in pair)
    return result
