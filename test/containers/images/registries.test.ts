import assert from "node:assert/strict";
import { test } from "node:test";
import { parseImageName } from "../../../src/containers/images/index.ts";
import { Registries } from "../../../src/containers/images/registries.ts";
import type { SkopeoCall } from "../../../src/containers/images/skopeo.ts";
import { testJobs } from "../../core/job-fixture.ts";

const isInsecure = {
  "lab.test:5000": true,
  "10.1.2.3:5000": true,
  "localhost:5000": true,
  "lab.test": false,
  "lab.test:50000": false,
  "sub.lab.test:5000": false,
  "10.2.0.1:5000": false,
  "localhost.example.org": false,
  "docker.io": false,
};

test("insecure-registries turns off TLS verification only for the registries it lists", async () => {
  const { signal } = new AbortController();
  for (const [Registry, expected] of Object.entries(isInsecure)) {
    const skipsTls: boolean[] = [];
    const run = async ({ args }: SkopeoCall) => {
      skipsTls.push(args.includes("--tls-verify=false"));
      return Buffer.from("{}");
    };
    const config = { "registry-mirrors": [], "insecure-registries": ["lab.test:5000", "10.1.0.0/16"] };
    const registries = new Registries({ run }, config, testJobs());
    await registries.checkAuth({ Registry, Username: "ann", Password: "secret" }, signal);
    await registries.locate(parseImageName(`${Registry}/app`), undefined, signal, async (_, source) =>
      skipsTls.push(source.isInsecure === true),
    );
    assert.deepEqual(skipsTls, [expected, expected, expected], Registry);
  }
});
