import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { fakeService } from "../fake-service.ts";
import { connectTo, rawRequest, readToEnd, withServer } from "../http-fixture.ts";

interface BadRequest {
  readonly request: readonly [method: string, target: string, body?: string | Buffer];
  readonly headers?: Readonly<Record<string, string>>;
  readonly status: number;
  readonly code: string;
  /** The expected message, excluding any JSON parser error, which varies between Node versions. */
  readonly message: string;
}

const networkFields =
  "expected one of Name, Driver, Scope, EnableIPv4, EnableIPv6, Internal, Attachable, ConfigOnly, ConfigFrom, IPAM, Options, Labels";

/** Builds a case that expects HTTP 400 with INVALID_REQUEST. */
function invalid(request: BadRequest["request"], message: string): BadRequest {
  return { request, status: 400, code: "INVALID_REQUEST", message: `invalid request: ${message}` };
}

const badRequests: readonly BadRequest[] = [
  // Invalid bodies.
  invalid(["POST", "/v1/networks", ""], "missing body; expected a JSON object"),
  invalid(["POST", "/v1/networks", "{"], "cannot parse the JSON body ("),
  invalid(["POST", "/v1/networks", Buffer.from([0x22, 0xff, 0x22])], "cannot parse the JSON body ("),
  invalid(
    ["POST", "/v1/networks", '{"Name":"web","Labels":{"__proto__":"x"}}'],
    'cannot parse the JSON body (key "__proto__" is not allowed)',
  ),
  invalid(
    ["POST", "/v1/networks", "[".repeat(33) + "]".repeat(33)],
    "cannot parse the JSON body (maximum nesting depth of 32 exceeded)",
  ),
  invalid(["POST", "/v1/networks", "null"], "body: expected an object, not null"),
  invalid(["POST", "/v1/networks", "[]"], "body: expected an object, not a list"),
  invalid(["POST", "/v1/networks", '"web"'], 'body: expected an object, not "web"'),
  invalid(["POST", "/v1/networks", "[".repeat(1_000_000)], "cannot parse the JSON body ("),
  invalid(["POST", "/v1/networks", "{}"], "Name: missing; expected a string"),
  invalid(["POST", "/v1/networks", '{"Name":7}'], "Name: expected a string, not 7"),
  invalid(["POST", "/v1/networks", '{"Name":null}'], "Name: expected a string, not null"),
  invalid(
    ["POST", "/v1/networks", '{"Name":"web","Internal":"yes"}'],
    'Internal: expected true or false, not "yes"',
  ),
  invalid(
    ["POST", "/v1/networks", '{"name":"web"}'],
    `Name: missing; expected a string; body: unknown field "name"; ${networkFields}`,
  ),
  invalid(
    ["POST", "/v1/networks", '{"Name":"web","IPAM":{"Config":[{"subnet":"10.0.0.0/8"}]}}'],
    'IPAM.Config[0]: unknown field "subnet"; expected one of Subnet, IPRange, Gateway, AuxiliaryAddresses',
  ),
  invalid(["POST", "/v1/networks", '{"Name":"web","Labels":{"a":1}}'], "Labels.a: expected a string, not 1"),
  invalid(
    ["POST", "/v1/networks", `{"Name":"web","Labels":{"a":${JSON.stringify(["x".repeat(100)])}}}`],
    "Labels.a: expected a string, not a list",
  ),
  invalid(
    ["POST", "/v1/networks", `{"Name":"web","Options":"${"x".repeat(100)}"}`],
    `Options: expected an object, not "${"x".repeat(59)}…`,
  ),
  invalid(["POST", "/v1/networks/web/connect", "{}"], "Container: missing; expected a string"),
  invalid(
    ["POST", "/v1/networks/web/connect", '{"Container":"db","GwPriority":1.5}'],
    "GwPriority: expected an integer, not 1.5",
  ),
  invalid(
    ["POST", "/v1/networks/web/disconnect", '{"Container":"db","Force":1}'],
    "Force: expected true or false, not 1",
  ),
  invalid(
    ["POST", "/v1/containers", '{"RestartPolicy":{"Name":"never"}}'],
    'RestartPolicy.Name: expected "no" or "on-failure" or "always" or "unless-stopped", not "never"',
  ),
  invalid(["POST", "/v1/containers", '{"StopTimeout":-1}'], "StopTimeout: expected at least 0, not -1"),
  invalid(
    ["POST", "/v1/containers", '{"LogConfig":{"MaxFile":101}}'],
    "LogConfig.MaxFile: expected at most 100, not 101",
  ),
  invalid(
    ["POST", "/v1/containers", '{"Networks":[{"Network":"web"},{"Netwrk":"db"}]}'],
    'Networks[1].Network: missing; expected a string; Networks[1]: unknown field "Netwrk"; expected one of Network, ' +
      "Aliases, Links, IPv4Address, IPv6Address, LinkLocalIPs, MacAddress, GwPriority, DriverOpts",
  ),
  invalid(
    [
      "POST",
      "/v1/containers",
      '{"Dns":1,"DnsSearch":1,"DnsOptions":1,"ExtraHosts":1,"Ports":1,"ExposedPorts":1}',
    ],
    "Dns: expected a list, not 1; DnsSearch: expected a list, not 1; DnsOptions: expected a list, not 1; " +
      "ExtraHosts: expected a list, not 1; Ports: expected a list, not 1; and 1 more",
  ),
  invalid(
    ["POST", "/v1/containers", '{"Command":{"Args":["true"],"Memory":-1}}'],
    "Command.Memory: expected at least 0, not -1",
  ),
  invalid(
    ["POST", "/v1/plan", '{"Method":"GET","Path":"/v1/networks"}'],
    'Method: expected "POST" or "DELETE", not "GET"',
  ),
  // A body sent to a route that doesn't take one.
  invalid(
    ["POST", "/v1/containers/db/stop", '{"Timeout":3}'],
    "POST /v1/containers/{container}/stop does not accept a body",
  ),
  invalid(["GET", "/v1/networks", "{}"], "GET /v1/networks does not accept a body"),
  invalid(["DELETE", "/v1/networks/web", "{}"], "DELETE /v1/networks/{network} does not accept a body"),
  // Invalid query strings.
  invalid(["GET", "/v1/version?x"], 'query: unknown parameter "x"; none are allowed'),
  invalid(["DELETE", "/v1/networks/web?all=1"], 'query: unknown parameter "all"; expected one of force'),
  invalid(["GET", "/v1/containers?al=1"], 'query: unknown parameter "al"; expected one of all, filters'),
  invalid(
    ["GET", "/v1/containers?__proto__=1"],
    'query: unknown parameter "__proto__"; expected one of all, filters',
  ),
  invalid(["GET", "/v1/containers?all=yes"], 'all: expected true, 1, false or 0, not "yes"'),
  invalid(["GET", "/v1/containers?all=1&all=0"], "all: given more than once"),
  ...["{", "[]", '{"driver":"bridge"}', '{"driver":[1]}', ""].map((filters) =>
    invalid(
      ["GET", `/v1/networks?filters=${encodeURIComponent(filters)}`],
      `filters: expected a JSON map of string lists, such as {"driver":["bridge"]}, not ${JSON.stringify(filters)}`,
    ),
  ),
  ...["-1", "1.5", "3s", "", "+1", "1e3", "9999999999"].map((timeout) =>
    invalid(
      ["POST", `/v1/containers/db/stop?timeout=${encodeURIComponent(timeout)}`],
      `timeout: expected a whole number of at most 9 digits, not ${JSON.stringify(timeout)}`,
    ),
  ),
  invalid(
    ["GET", "/v1/containers/db/logs?tail=-5"],
    'tail: expected a whole number of at most 9 digits, or all, not "-5"',
  ),
  invalid(["POST", "/v1/containers/db/kill?signal="], 'signal: expected at least 1 character, not ""'),
  // Paths, methods and content types.
  {
    request: ["GET", "/"],
    status: 404,
    code: "ROUTE_NOT_FOUND",
    message: 'no such path "/". See GET /v1/openapi.json for available paths',
  },
  {
    request: ["GET", "/v2/networks"],
    status: 404,
    code: "ROUTE_NOT_FOUND",
    message: 'no such path "/v2/networks". See GET /v1/openapi.json for available paths',
  },
  {
    request: ["DELETE", "/v1/networks/"],
    status: 404,
    code: "ROUTE_NOT_FOUND",
    message: 'no such path "/v1/networks/". See GET /v1/openapi.json for available paths',
  },
  {
    request: ["DELETE", "/v1/networks/../networks"],
    status: 405,
    code: "METHOD_NOT_ALLOWED",
    message: "/v1/networks does not support DELETE. Use POST, GET",
  },
  {
    request: ["PATCH", "/v1/networks/web", "{}"],
    status: 405,
    code: "METHOD_NOT_ALLOWED",
    message: "/v1/networks/web does not support PATCH. Use GET, DELETE",
  },
  {
    request: ["POST", "/v1/networks", "Name=web"],
    headers: { "Content-Type": "application/x-www-form-urlencoded" },
    status: 415,
    code: "UNSUPPORTED_MEDIA_TYPE",
    message: 'unsupported Content-Type "application/x-www-form-urlencoded": must be application/json',
  },
  {
    request: ["POST", "/v1/networks", "{}"],
    headers: { "Content-Type": "application/json; charset=latin1" },
    status: 415,
    code: "UNSUPPORTED_MEDIA_TYPE",
    message: 'unsupported Content-Type "application/json; charset=latin1": must be application/json',
  },
  {
    request: ["POST", "/v1/networks", `{"Name":"${"x".repeat(1_048_576)}"}`],
    status: 413,
    code: "BODY_TOO_LARGE",
    message: "request body is too large: the limit is 1048576 bytes",
  },
];

describe("request validation", () => {
  for (const { request, headers, status, code, message } of badRequests) {
    const [method, target, body] = request;
    it(`rejects ${method} ${target} ${String(body ?? "").slice(0, 80)} without calling the service`, async () => {
      const { service, calls } = fakeService();
      await withServer(service, async ({ socketPath, log }) => {
        const response = await rawRequest(socketPath, method, target, body, headers);
        const error = JSON.parse(response.text);
        const actual = message.endsWith("cannot parse the JSON body (")
          ? error.message.slice(0, message.length)
          : error.message;
        assert.deepEqual([response.status, error.code, actual], [status, code, message]);
        assert.deepEqual(calls, []);
        assert.deepEqual(
          log.map((line) => [line.level, line.fields.status]),
          [["debug", status]],
        );
      });
    });
  }

  it("lists the supported methods in the Allow header", async () => {
    await withServer(fakeService().service, async ({ socketPath }) => {
      const { headers } = await rawRequest(socketPath, "PUT", "/v1/containers/db");
      assert.equal(headers.allow, "GET, DELETE");
      const head = await rawRequest(socketPath, "HEAD", "/v1/events");
      assert.deepEqual([head.status, head.headers.allow], [405, "GET"]);
    });
  });

  it("includes per-field errors in the error details", async () => {
    await withServer(fakeService().service, async ({ socketPath }) => {
      const { text } = await rawRequest(socketPath, "POST", "/v1/networks", '{"Name":1,"Driver":2}');
      assert.deepEqual(JSON.parse(text).details, {
        fields: { Name: "expected a string, not 1", Driver: "expected a string, not 2" },
      });
    });
  });

  for (const [what, text, status, code] of [
    ["is not HTTP", "hello\r\n\r\n", 400, "INVALID_REQUEST"],
    [
      "has an invalid Content-Length",
      "POST /v1/networks HTTP/1.1\r\nContent-Length: x\r\n\r\n",
      400,
      "INVALID_REQUEST",
    ],
    ["has an invalid Host header", "GET /v1/_ping HTTP/1.1\r\nHost: a b\r\n\r\n", 400, "INVALID_REQUEST"],
    ["has a path with a backslash", "GET /v1\\_ping HTTP/1.1\r\nHost: a\r\n\r\n", 400, "INVALID_REQUEST"],
    [
      "has oversized headers",
      `GET /v1/_ping HTTP/1.1\r\nHost: a\r\nX: ${"x".repeat(20_000)}\r\n\r\n`,
      431,
      "HEADERS_TOO_LARGE",
    ],
  ] as const)
    it(`returns a JSON error for a request that ${what}`, async () => {
      const { service, calls } = fakeService();
      await withServer(service, async ({ socketPath }) => {
        const socket = await connectTo(socketPath);
        socket.write(text);
        const response = await readToEnd(socket);
        socket.destroy();
        assert.match(response, new RegExp(`^HTTP/1.1 ${status} .*"code":"${code}"`, "s"));
        assert.deepEqual(calls, []);
      });
    });

  it("accepts a request without a Host header", async () => {
    await withServer(fakeService().service, async ({ socketPath }) => {
      const socket = await connectTo(socketPath);
      socket.write("GET /v1/_ping HTTP/1.0\r\n\r\n");
      assert.match(await readToEnd(socket), /^HTTP\/1\.1 200 OK.*OK$/s);
    });
  });
});
