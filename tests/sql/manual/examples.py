"""The `sql` blocks of a page run as one script. Every statement succeeds, and the `-->` lines appear in the output."""

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path


def run(script: str, folder: str) -> str:
    command = ["highwater", "dev", "--any-ports", "--json"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE) as platform:
        try:
            server = json.loads(platform.stdout.readline())["sql"]
            shell = ["highwater", "sql", "--server", server, "-o", "csv"]
            return subprocess.check_output(shell, cwd=folder, input=script, text=True, timeout=120)
        finally:
            platform.terminate()


def check_results(script: str, output: str) -> None:
    results = re.findall(r"(?:^--> .*\n)+", script, re.MULTILINE)
    assert results, "the page shows no result"

    rest = output
    for result in results:
        _, found, rest = ("\n" + rest).partition("\n" + result.replace("--> ", ""))
        assert found, f"expected\n{result}in\n{output}"


def main() -> None:
    page = Path(sys.argv[1]).read_text()
    for section in page.split("\n## ")[1:]:
        assert "```text" in section and "```sql" in section, f"this needs a grammar and an example: {section}"

    examples = re.findall(r"```sql\n(.*?)```", page, re.DOTALL)
    script = "".join(examples)
    with tempfile.TemporaryDirectory(prefix="highwater-sql-manual-") as folder:
        for name, text in re.findall(r"`(\w+\.sql)` has `(.*?)`", page):
            Path(folder, name).write_text(text)
        check_results(script, run(script, folder))
    print(f"sql-manual: {len(examples)} examples have run")


main()
