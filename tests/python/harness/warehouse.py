"""Loads the usage feed into an embedded ClickHouse with the SQL statements of the manual. It needs the package chdb."""

import json
import os
import re
from decimal import Decimal
from pathlib import Path
from typing import Any

GUIDE = Path(__file__).parents[3] / "docs/limits/usage-feed.md"
# The attempts, tokens and cost in nano-USD for each day, team and model.
Totals = dict[tuple[str, str | None, str], tuple[int, int, int]]


class Warehouse:
    """`source` is the table function that reads the feed. Its `{files}` becomes the manual's file name pattern."""

    def __init__(self, folder: Path, source: str) -> None:
        # Without these settings, the AWS SDK in ClickHouse can query the cloud's metadata service or use a proxy.
        os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_DEFAULT_REGION="us-east-1", no_proxy="127.0.0.1")
        from chdb.session import Session

        create, load, self.report = re.findall(r"```sql\n(.*?)```", GUIDE.read_text(), re.DOTALL)
        call = r"s3\('[^']*/([^/']+)',\s+'ACCESS_KEY_ID', 'SECRET_ACCESS_KEY', 'JSONEachRow'\)"
        self.load, replaced = re.subn(call, lambda found: source.format(files=found[1]), load)
        assert replaced == 1
        self.files = source.format(files="*")
        self.session = Session(str(folder / "clickhouse"))
        self.query(create)
        # A merge would hide a query that counts replaced rows.
        self.query("SYSTEM STOP MERGES")

    def query(self, text: str) -> list[Any]:
        lines = self.session.query(text, "JSONCompactEachRow").bytes().splitlines()
        return [json.loads(line, parse_float=Decimal) for line in lines]

    def totals(self) -> Totals:
        self.query(self.load)
        return {
            (day, team, model): (int(attempts), int(tokens), int(usd * 10**9))
            for day, team, model, attempts, tokens, usd in self.query(self.report)
        }

    def check_file_names(self) -> None:
        files = self.query(f"SELECT _file, count(), sum(cost_nano_usd) FROM {self.files} GROUP BY _file")
        assert files and all(name.endswith(f".rows{rows}.cost{cost}.jsonl.gz") for name, rows, cost in files), files
        print(f"ok: {len(files)} files with {sum(int(file[1]) for file in files)} rows state their own totals")


def add_up(records: list[Any]) -> Totals:
    totals: Totals = {}
    for record in records:
        group = (record["date"], record["team_id"], record["model"])
        attempts, tokens, cost = totals.get(group, (0, 0, 0))
        tokens += record["prompt_tokens"] + record["completion_tokens"]
        totals[group] = (attempts + 1, tokens, cost + record["cost_nano_usd"])
    return totals
