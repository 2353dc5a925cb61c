"""Apache Superset lists the relations, makes a dataset of a topic, and draws a chart of it in Chromium."""

import json
import os
import secrets
import subprocess

import requests
import shop
from harness import Broker, Server
from sql_server import SqlServer

PASSWORD = secrets.token_hex(16)
CHART = {"viz_type": "echarts_timeseries_bar", "x_axis": "page", "metrics": ["count"], "x_axis_sort": "count",
         "x_axis_sort_asc": False, "show_value": True, "show_legend": False, "row_limit": 100}


class Superset(Server):
    """Superset on loopback, with its own state in SQLite and the administrator `admin`."""

    def __init__(self) -> None:
        super().__init__()
        self.url = f"http://127.0.0.1:{self.port}"
        self.http = requests.Session()
        self.http.trust_env = False

        config = self.dir / "superset_config.py"
        config.write_text(f"SECRET_KEY = '{secrets.token_hex(32)}'\nWTF_CSRF_ENABLED = False\n")
        self.environment = {"SUPERSET_HOME": str(self.dir), "SUPERSET_CONFIG_PATH": str(config), "PYTHONPATH": "",
                            "SCARF_ANALYTICS": "false"}

    def command(self) -> list[str]:
        return [os.environ["SUPERSET"], "run", "--host", "127.0.0.1", "--port", str(self.port), "--with-threads"]

    def start(self) -> None:
        account = f"--username admin --firstname A --lastname B --email admin@example.org --password {PASSWORD}"
        for step in ("db upgrade", f"fab create-admin {account}", "init"):
            done = subprocess.run([os.environ["SUPERSET"], *step.split()], cwd=self.dir, check=False, timeout=600,
                                  env=os.environ | self.environment, capture_output=True, text=True)
            assert done.returncode == 0, done.stderr[-3000:]
        super().start()

        login = self.call("security/login", {"username": "admin", "password": PASSWORD, "provider": "db"})
        self.http.headers["Authorization"] = f"Bearer {login['access_token']}"

    def call(self, path: str, body: dict | None = None) -> dict:
        response = self.http.request("POST" if body else "GET", f"{self.url}/api/v1/{path}", json=body, timeout=120)
        assert response.ok, f"{path}: {response.text}"
        return response.json()


def draw(superset: Superset, postgres_port: int) -> None:
    uri = f"postgresql://analyst@127.0.0.1:{postgres_port}/{shop.DATABASE}"
    database = superset.call("database/", {"database_name": "Highwater", "sqlalchemy_uri": uri})["id"]
    tables = superset.call(f"database/{database}/tables/?q=(schema_name:public)")["result"]
    assert [table["value"] for table in tables] == shop.RELATIONS, tables

    lab = superset.call("sqllab/execute/", {"database_id": database, "schema": "public", "sql": "SELECT * FROM stock"})
    assert lab["data"] == [{"item": "tea", "units": 7}], lab

    dataset = superset.call("dataset/", {"database": database, "schema": "public", "table_name": "clicks"})["id"]
    chart = superset.call("chart/", {"slice_name": "Clicks by page", "viz_type": CHART["viz_type"],
                                     "datasource_id": dataset, "datasource_type": "table", "params": json.dumps(CHART)})
    drawn = subprocess.run(["node", "superset/draw.js", superset.url, PASSWORD, str(chart["id"])], check=True,
                           stdout=subprocess.PIPE, timeout=600)
    assert {row["page"]: row["count"] for row in json.loads(drawn.stdout)} == shop.CLICKS, drawn.stdout


def main() -> None:
    with Broker() as broker, SqlServer(broker) as server, Superset() as superset:
        shop.load(broker, server)
        draw(superset, server.postgres_port)
    print("Superset listed the relations and drew a chart of a topic")


if __name__ == "__main__":
    main()
