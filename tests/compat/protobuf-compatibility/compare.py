"""Compares our findings with buf's: compare.py EXAMPLE DIRECTORY COUNT SEED."""

import base64
import json
import re
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path
from random import Random

import pairs

# Our rules and buf's that are about the same change.
COUNTERPARTS = [
    (r"FIELD_(SCALAR_KIND|KIND|NAMED_TYPE)_CHANGED", "FIELD_WIRE_COMPATIBLE_TYPE"),
    (r"FIELD_NUMERIC_LABEL_CHANGED|REQUIRED_FIELD_ADDED", "FIELD_WIRE_COMPATIBLE_CARDINALITY"),
    (r"FIELD_KIND_CHANGED.* map<", "FIELD_WIRE_COMPATIBLE_CARDINALITY"),
    (r"REQUIRED_FIELD_", "MESSAGE_SAME_REQUIRED_FIELDS"),
    (r"ONEOF_FIELD_REMOVED|\w+_MOVED_TO_\w*ONEOF", "FIELD_SAME_ONEOF"),
    (r"ONEOF_FIELD_REMOVED|REQUIRED_FIELD_REMOVED", "FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED"),
]

VARINT = '"(u?int32|u?int64|bool)"'
# The findings that only one side has, and why.
DIFFERENCES = {
    "ours MESSAGE_REMOVED": "any message may be the type of a record; buf looks only at fields",
    "ours ONEOF_FIELD_REMOVED": "the reader would not know the case; buf is content if the number is reserved",
    "buf FIELD_NO_DELETE_": "a reader skips a removed field; buf guards against a later reuse of its number",
    "buf ENUM_VALUE_NO_DELETE_": "a reader keeps the number of a removed enum value; buf guards against its reuse",
    "buf FIELD_SAME_ONEOF.* to outside": "without the oneof, the reader takes whichever field was set",
    "buf FIELD_SAME_ONEOF.* to inside": "one field may move into a new oneof",
    "buf FIELD_SAME_ONEOF.* to oneof": "the name of a oneof is not on the wire",
    r"buf FIELD_WIRE_COMPATIBLE_CARDINALITY.*\((string|bytes|A|B|M)\)$": "strings and messages are never packed",
    'buf FIELD_WIRE_COMPATIBLE_CARDINALITY.* "required" to "optional': "this reader needs less; buf checks both ways",
    "buf MESSAGE_SAME_REQUIRED_FIELDS.* deleted": "the field is no longer required, and buf checks both ways",
    f'buf FIELD_WIRE_COMPATIBLE_TYPE.* ("enum" to {VARINT}|{VARINT} to "enum")': "an enum is a varint",
    'buf FIELD_WIRE_COMPATIBLE_TYPE.* "([^"]*[.])?[EF]" to "([^"]*[.])?[EF]"': "the name of an enum is not on the wire",
    'buf FIELD_WIRE_COMPATIBLE_TYPE.*Entry" to ".*RenamedEntry"': "the name of a map is not on the wire",
    'buf FIELD_WIRE_COMPATIBLE_TYPE.* "bytes" to "string"': "Protobuf allows it for UTF-8, and so does Confluent",
}

PARSE_ALL = "for (const text of JSON.parse(fs.readFileSync(0, 'utf8'))) require('protobufjs').parse(text)"


def run(*command, stdin=b"", codes=(0,)):
    done = subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=False)
    if done.returncode not in codes:
        sys.exit(f"{command[0]} ended with {done.returncode}")
    return done.stdout


def ask_us(example, texts):
    lines = "".join(json.dumps(pair) + "\n" for pair in texts)
    return [json.loads(line) for line in run(example, stdin=lines.encode()).splitlines()]


def ask_buf(work, texts):
    """The findings by the index of their pair, from one run over a file and a package for each."""
    for side, name in enumerate(["writer", "reader"]):
        (work / name).mkdir()
        for index, pair in enumerate(texts):
            (work / name / f"{index:06}.proto").write_text(pair[side])
    config = json.dumps({"version": "v1", "breaking": {"use": ["WIRE"]}})
    arguments = [work / "reader", "--against", work / "writer", "--config", config, "--error-format=json"]
    found = defaultdict(list)
    for line in run("buf", "breaking", *arguments, codes=(100,)).splitlines():
        finding = json.loads(line)
        index, message = int(Path(finding["path"]).stem), finding["message"]
        found[index].append(f"{finding['type']}: {message} ({field_type(message, texts[index][1])})")
    return found


def field_type(message, reader):
    """The reader's type of the field that a message of buf is about."""
    name = re.search(r'with name "(\w+)"', message)
    declaration = name and re.search(rf"(\S+) {name[1]} = ", reader)
    return declaration[1] if declaration else ""


def descriptors(directory):
    """The files of the FileDescriptorSet that buf compiles, in base64."""
    data = run("buf", "build", directory, "--as-file-descriptor-set", "-o", "-")
    while data:
        end = next(index for index in range(1, len(data)) if data[index] < 0x80) + 1
        length = sum((byte & 0x7F) << 7 * index for index, byte in enumerate(data[1:end]))
        yield base64.b64encode(data[end : end + length]).decode()
        data = data[end + length :]


def unmatched(ours, theirs):
    def agree(our, their):
        return any(re.match(left, our) and their.startswith(right) for left, right in COUNTERPARTS)

    yield from (f"ours {our}" for our in ours if not any(agree(our, their) for their in theirs))
    yield from (f"buf {their}" for their in theirs if not any(agree(our, their) for our in ours))


def check_findings(texts, ours, theirs):
    seen, failures = Counter(), []
    for index, (pair, result) in enumerate(zip(texts, ours, strict=True)):
        for finding in unmatched(result["found"], theirs[index]):
            listed = [pattern for pattern in DIFFERENCES if re.match(pattern, finding)]
            seen.update(listed[:1])
            if not listed:
                failures.append(f"unlisted: {finding}\n  - {pair[0]}\n  + {pair[1]}")
    verdicts = Counter((bool(result["found"]), bool(theirs[index])) for index, result in enumerate(ours))
    print(f"{len(texts)} pairs: both accept {verdicts[False, False]}, both reject {verdicts[True, True]}, ", end="")
    print(f"only we reject {verdicts[True, False]}, only buf rejects {verdicts[False, True]}")
    for pattern, reason in DIFFERENCES.items():
        print(f"{seen[pattern]:5} {pattern.split()[0]}: {reason}")
    return failures


def check_printing(example, work, ours):
    compiled = ask_us(example, [(descriptor, descriptor) for descriptor in descriptors(work / "reader")])
    printed = [result[form] for result in ours + compiled for form in ["canonical", "normalized"]]
    run("node", "-e", PARSE_ALL, stdin=json.dumps(printed).encode())
    print(f"protobufjs parses {len(printed)} printed texts")
    both = [(text["normalized"], other["normalized"]) for text, other in zip(ours, compiled, strict=True)]
    return [f"text and descriptor differ:\n{text}\n{other}" for text, other in both if text != other]


def main(example, directory, count, seed):
    random, work = Random(int(seed)), Path(directory)
    cases = [*pairs.table(), *(pairs.generate(random) for _ in range(int(count)))]
    texts = [
        [f'syntax = "{syntax}"; package p{index}; {body}' for body in bodies]
        for index, (syntax, *bodies) in enumerate(cases)
    ]
    ours = ask_us(example, texts)
    failures = check_findings(texts, ours, ask_buf(work, texts)) + check_printing(example, work, ours)
    if failures:
        sys.exit("\n".join([*failures, f"replay: tests/compat/protobuf-compatibility/run {count} {seed}"]))


if __name__ == "__main__":
    main(*sys.argv[1:])
