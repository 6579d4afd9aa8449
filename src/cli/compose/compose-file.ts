import { dirname, resolve } from "node:path";
import { text as readStream } from "node:stream/consumers";
import { type Document, LineCounter, parseDocument, visit } from "yaml";
import { ServiceSpec, type StackSpecInput } from "../../api/index.ts";
import { messageOf } from "../../core/index.ts";
import type { CliEnvironment } from "../context.ts";
import { readUserFile } from "../options/user-file.ts";
import { ComposeValue, type Remark } from "./compose-value.ts";
import { declarationsOf, type StackOrigin } from "./declarations.ts";
import { sessionOf } from "./service.ts";
import { reportUnsupported } from "./unsupported-keys.ts";

/** A Compose file as a request. Each warning and each error begins with `FILE:LINE`. */
export interface Translation {
  /** Incomplete if there are errors. */
  readonly spec: StackSpecInput;
  readonly warnings: readonly string[];
  readonly errors: readonly string[];
}

/** Reads a Compose file, or standard input for the path `-`. Throws if the file cannot be read. */
export async function readComposeFile(
  path: string,
  stack: string,
  environment: Pick<CliEnvironment, "cwd" | "env" | "stdin">,
): Promise<Translation> {
  const file = resolve(environment.cwd(), path);
  const text = path === "-" ? await readStream(environment.stdin) : readUserFile(file).toString();
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter, merge: true, prettyErrors: false });
  const remarks = yamlErrors(document);
  const variables = environment.env;
  const root = new ComposeValue(
    { document, variables, remark: (one) => remarks.push(one) },
    document.contents,
  );
  const spec =
    remarks.length > 0 ? { Services: [] } : stackOf(root, { stack, folder: dirname(file), variables });
  const lines = (wanted: Remark["level"]) =>
    remarks
      .filter(({ level }) => level === wanted)
      .sort((a, b) => a.offset - b.offset)
      .map(
        (one) => `${path === "-" ? "stdin" : path}:${lineCounter.linePos(one.offset).line || 1}: ${one.text}`,
      );
  return { spec, warnings: [...new Set(lines("warning"))], errors: lines("error") };
}

function yamlErrors(document: Document): Remark[] {
  const found = [...document.errors, ...document.warnings].map(({ pos: [offset], message }) => ({
    offset,
    message,
  }));
  try {
    if (found.length === 0) document.toJS(); // throws for an alias without an anchor, and for aliases that multiply without end
  } catch (error) {
    let offset = 0;
    visit(document, {
      Alias(_key, alias) {
        if (alias.resolve(document) === undefined) offset ||= alias.range?.[0] ?? 0;
      },
    });
    found.push({ offset, message: messageOf(error) });
  }
  return found.map(({ offset, message }) => ({ level: "error", offset, text: `invalid YAML: ${message}` }));
}

function stackOf(file: ComposeValue, origin: StackOrigin): StackSpecInput {
  file.get("version"); // it has no meaning any more (compose-spec, 04-version-and-name.md)
  const name = file.get("name");
  if (name?.text() !== origin.stack) name?.warn(`weft ignores this key: the stack's name is ${origin.stack}`);
  const declarations = declarationsOf(file, origin);
  const Services = (file.get("services")?.entries() ?? []).map(([key, service]) => {
    const spec = sessionOf(key, service, declarations);
    const [issue] = ServiceSpec.safeParse(spec).error?.issues ?? []; // the daemon checks this too, but knows no lines
    if (issue !== undefined) service.refuse(`${issue.path.join(".")}: ${issue.message}`);
    return spec;
  });
  if (Services.length === 0) file.refuse("it has no services");
  for (const value of file.unread()) reportUnsupported(value);

  const used = new Set(
    Services.flatMap(({ Sandbox }) => Sandbox?.Networks ?? []).map(({ Network }) => Network),
  );
  for (const [key, network] of file.get("networks")?.entries() ?? [])
    if (declarations.networks.get(key)?.request && !used.has(declarations.networks.get(key)?.name ?? ""))
      network.warn("weft does not create this network: no service uses it");
  const Networks = [...declarations.networks.values()].flatMap(({ request }) =>
    request && used.has(request.Name) ? request : [],
  );
  return { Networks, Services };
}
