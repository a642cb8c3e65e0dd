// Preloaded into server-everything, whose HTTP mode would listen on every interface. It listens on loopback instead, and
// writes the port to stdout.
const { Server } = require("node:net");

/** @type {(this: import("node:net").Server, port: number, host: string, listener: () => void) => import("node:net").Server} */
const listen = Server.prototype.listen;

Object.assign(Server.prototype, {
  /**
   * @this {import("node:net").Server}
   * @param {string | number} port
   * @returns {import("node:net").Server}
   */
  listen(port) {
    return listen.call(this, Number(port), "127.0.0.1", () => {
      const address = /** @type {import("node:net").AddressInfo} */ (this.address());
      process.stdout.write(`port ${address.port}\n`);
    });
  },
});
