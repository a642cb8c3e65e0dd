"""An app with as many devices as its argument says."""

import sys

from postrider import App

app = App()
names = [str(i) for i in range(int(sys.argv[1]))]
app.devices("lamp", names, command="lamps/{}/set", report="lamps/{}/state", rest="OFF")

if __name__ == "__main__":
    app.main()
