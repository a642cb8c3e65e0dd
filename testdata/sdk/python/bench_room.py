"""A pure agent for a sensor, a button and a lamp."""

from postrider import App, Context, on

app = App()


@app.agent(pure=True)
class Room:
    count: int = 0

    @on("room/sensor")
    def reading(self, ctx: Context, celsius: float) -> None:
        self.count += 1
        ctx.emit("reading", {"celsius": celsius})

    @on("room/button")
    def press(self, ctx: Context) -> None:
        self.count += 1
        ctx.publish("room/lamp", "TOGGLE")


if __name__ == "__main__":
    app.main()
