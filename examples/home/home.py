"""Runs all recipes as one app. A recipe without settings is off, but still ends the holds of its removed devices."""

from importlib import import_module

from house import app

for recipe in ("motion", "window", "washer", "sunset", "watchdog", "confirm", "watering", "modbus", "discovery"):
    import_module(recipe)

if __name__ == "__main__":
    app.main()
