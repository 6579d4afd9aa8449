// The daemon sends the probes, but real clients follow the source's own files and environment.

import { readFileSync, statSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { containerProcesses } from "../../../containers/index.ts";
import { readUntrustedFile } from "../../../containers/runtime/index.ts";
import type { Sandbox } from "../../../network/cnm/index.ts";
import type { TraceTarget } from "../protocol/rpcs.ts";

/** Returns a reader for files as the container sees them, which may differ from what weft wrote. */
export function sourceFiles(sandbox: Sandbox | undefined) {
  const pid =
    sandbox?.info().hostNetns === false ? containerProcesses().get(statSync(sandbox.key).ino) : undefined;
  const read = (path: string) => {
    if (sandbox === undefined || pid !== undefined)
      return readUntrustedFile(`/proc/${pid ?? "self"}/root`, path)?.toString() ?? "";
    const file = sandbox.files.find(({ target }) => target === path);
    return file === undefined ? "" : readFileSync(file.source, "utf8");
  };
  return { pid, read };
}

/** Returns the environment of a container's main process. It may contain secrets. */
export async function environmentOf(sandbox: Sandbox | undefined): Promise<ReadonlyMap<string, string>> {
  const { pid } = sourceFiles(sandbox);
  const text = pid === undefined ? "" : await readFile(`/proc/${pid}/environ`, "utf8").catch(() => ""); // it exited
  return new Map(
    text
      .split("\0")
      .map((entry) => [entry.slice(0, entry.indexOf("=")), entry.slice(entry.indexOf("=") + 1)]),
  );
}

/** The CA bundles of Debian and Alpine, Red Hat, and SUSE. */
const caFiles = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
];
/** Parsing certificates blocks the daemon. A system bundle has about 220 kB. */
const maxCaBytes = 800_000;
const caVariables = ["SSL_CERT_FILE", "CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"];

/** Returns the PEM bundles that the source trusts. */
export async function trustedCertificates(sandbox: Sandbox | undefined): Promise<string[]> {
  const environment = await environmentOf(sandbox);
  const paths = [...caVariables.flatMap((name) => environment.get(name) || []), ...caFiles];
  const bundles = [...new Set(paths.map(sourceFiles(sandbox).read))].filter((pem) => pem !== "");
  return bundles.filter((_, at) => bundles.slice(0, at + 1).join("").length <= maxCaBytes);
}

/** Returns the proxies that HTTP clients would use for `host`, without their credentials. */
export function proxiesFor(
  environment: ReadonlyMap<string, string>,
  host: string,
  port: number | undefined,
): TraceTarget["proxies"] {
  const get = (name: string) => environment.get(name) ?? environment.get(name.toUpperCase()) ?? "";
  const exempt = get("no_proxy")
    .toLowerCase()
    .split(/[\s,]+/)
    .map((entry) => entry.replace(/^\*?\./, "").replace(`:${port}`, ""));
  if (exempt.some((entry) => entry === "*" || `.${host.toLowerCase()}`.endsWith(`.${entry}`))) return [];
  return (["http", "https"] as const).flatMap((scheme) => {
    // A password with unescaped characters can make a URL parser mistake part of it for the host.
    const [address] =
      /^(\[[\da-f:]{2,45}\]|[\w.-]{1,253})(:\d{1,5}\b)?/i.exec(
        get(`${scheme}_proxy`).replace(/^(.*@|\w+:\/\/)/s, ""),
      ) ?? [];
    return address === undefined || address === `${host}:${port}` ? [] : { scheme, address };
  });
}
