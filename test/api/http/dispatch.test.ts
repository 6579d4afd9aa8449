import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { routes } from "../../../src/api/http/routes/index.ts";
import { hostApplication, type PlanRequest } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { fakeService } from "../fake-service.ts";

describe("in-process dispatch", () => {
  it("validates and handles a request the same way as over the socket", async () => {
    const { service, calls } = fakeService();
    assert.deepEqual(
      await hostApplication.dispatch(service, {
        Method: "POST",
        Path: "/v1/containers?start=true",
        Body: { Name: "db" },
      }),
      {
        Status: 201,
        Response: { Id: "1f".repeat(32), Warnings: ["slow"] },
      },
    );
    assert.deepEqual(
      await hostApplication.dispatch(service, { Method: "DELETE", Path: "/v1/containers/a%2Fb?force=true" }),
      {
        Status: 204,
        Response: null,
      },
    );
    assert.deepEqual(
      calls.map(([method, , options]) => [method, options]),
      [
        ["createContainer", { start: true }],
        ["removeContainer", { force: true }],
      ],
    );
    assert.equal(calls[1]?.[1], "a/b");
  });

  it("returns the same validation errors as the socket API", async () => {
    const { service, calls } = fakeService();
    assert.deepEqual(
      await hostApplication.dispatch(service, { Method: "POST", Path: "/v1/networks", Body: { Name: 7 } }),
      {
        Status: 400,
        Response: {
          code: "INVALID_REQUEST",
          message: "invalid request: Name: expected a string, not 7",
          details: { fields: { Name: "expected a string, not 7" } },
        },
      },
    );
    assert.deepEqual(calls, []);
  });

  it("returns the error thrown by the service", async () => {
    const { service } = fakeService({
      removeNetwork: () => Promise.reject(new WeftError("NETWORK_NOT_FOUND", "network web not found")),
    });
    assert.deepEqual(
      await hostApplication.dispatch(service, { Method: "DELETE", Path: "/v1/networks/web" }),
      {
        Status: 404,
        Response: { code: "NETWORK_NOT_FOUND", message: "network web not found" },
      },
    );
  });

  it("allows dry runs only for network and container changes", async () => {
    const planned: string[] = [];
    for (const { operation, method, path } of routes) {
      if (method === "GET") continue;
      const request = { Method: method, Path: path.replace(/\{\w+\}/, "x") };
      const { Response } = await hostApplication.dispatch(fakeService().service, request);
      if (!JSON.stringify(Response).includes("does not support dry runs")) planned.push(operation);
    }
    assert.deepEqual(planned, [
      "repair",
      "createNetwork",
      "pruneNetworks",
      "removeNetwork",
      "connect",
      "disconnect",
      "exposeNetwork",
      "unexposeNetwork",
      "createContainer",
      "removeContainer",
      "startContainer",
      "stopContainer",
      "killContainer",
      "restartContainer",
    ]);
  });

  const rejected: readonly (readonly [PlanRequest, number, string])[] = [
    [
      { Method: "POST", Path: "/v1/plan", Body: { Method: "POST", Path: "/v1/plan" } },
      400,
      "POST /v1/plan does not support dry runs. Only network and container changes do",
    ],
    [
      { Method: "POST", Path: "/v1/containers/db/wait" },
      400,
      "POST /v1/containers/{container}/wait does not support dry runs. Only network and container changes do",
    ],
    [
      { Method: "POST", Path: "/v1/containers/db/start", Body: {} },
      400,
      "invalid request: POST /v1/containers/{container}/start does not accept a body",
    ],
    [{ Method: "POST", Path: "/v1/networks" }, 400, "invalid request: body: missing; expected an object"],
    [
      { Method: "POST", Path: "v1/networks" },
      400,
      'invalid request: Path: expected a path that begins with "/"',
    ],
    [{ Method: "POST", Path: "" }, 400, 'invalid request: Path: expected a path that begins with "/"'],
    [
      { Method: "POST", Path: "//[" },
      404,
      'no such path "//[". See GET /v1/openapi.json for available paths',
    ],
    [
      { Method: "POST", Path: "/v1/networks/web" },
      405,
      "/v1/networks/web does not support POST. Use GET, DELETE",
    ],
  ];
  for (const [request, status, message] of rejected)
    it(`rejects ${request.Method} ${request.Path}`, async () => {
      const { service, calls } = fakeService();
      const { Status, Response } = await hostApplication.dispatch(service, request);
      assert.deepEqual([Status, (Response as { message: string }).message], [status, message]); // an ErrorBody
      assert.deepEqual(calls, []);
    });
});
