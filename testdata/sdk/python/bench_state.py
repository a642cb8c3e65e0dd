"""An agent with a large state. A run fills only one of the collections, and each reading changes it."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from postrider import App, Context, on

app = App()


@dataclass
class Sensor:
    name: str
    celsius: float
    online: bool


@app.agent
@dataclass
class Archive:
    count: int = 0
    records: list[Sensor] = field(default_factory=list)
    numbers: list[float] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    table: dict[str, Any] = field(default_factory=dict)

    @on("load")
    def load(self, ctx: Context, state: dict[str, Any]) -> None:
        self.records = [Sensor(**record) for record in state.get("records", [])]
        self.numbers = [float(number) for number in state.get("numbers", [])]
        self.texts = state.get("texts", [])
        self.table = state.get("table", {})

    @on("reading")
    def reading(self, ctx: Context) -> None:
        self.count += 1
        if self.records:
            self.records[self.count].celsius += 1
        if self.numbers:
            self.numbers.append(self.numbers.pop(0))
        if self.texts:
            self.texts.append("reading")
        if self.table:
            self.table[f"sensor-{self.count}"]["celsius"] += 1


if __name__ == "__main__":
    app.main()
