// Loaded before Portkey's gateway by rivals.sh. That one has no setting for the address that it listens on, and is told in headers where a
// request goes.
const http = require("node:http");

const listen = http.Server.prototype.listen;
http.Server.prototype.listen = function (port, ...rest) {
  this.prependListener("request", (request) => {
    request.rawHeaders.push("x-portkey-provider", "openai", "x-portkey-custom-host", process.env.BENCH_UPSTREAM);
  });
  return listen.call(this, port, "127.0.0.1", ...rest.filter((argument) => typeof argument === "function"));
};
