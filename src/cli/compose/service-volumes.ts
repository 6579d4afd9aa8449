import { homedir } from "node:os";
import { resolve } from "node:path";
import type { TaskImage } from "../../api/index.ts";
import { tmpfsMount } from "../options/mounts.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { Declarations } from "./declarations.ts";

/** Reads a service's keys `volumes` and `tmpfs`. `Volumes` are those of a container engine. */
export function mountsOf(service: ComposeValue, { folder, volumes }: Declarations) {
  const Mounts = service.get("tmpfs")?.texts().map(tmpfsMount) ?? [];
  const Volumes: TaskImage["Volumes"] = [];
  for (const item of service.get("volumes")?.items() ?? []) {
    const { type, source, ...place } = item.form === "mapping" ? longForm(item) : shortForm(item);
    if (!place.Target.startsWith("/")) item.refuse("its target should be an absolute path");
    if (type === "tmpfs") {
      const size = item.get("tmpfs")?.get("size")?.bytes();
      Mounts.push({
        Type: type,
        Source: source,
        ...place,
        Options: size === undefined ? [] : [`size=${size}`],
      });
    } else if (type === "bind") {
      if (source === "") item.refuse("a bind mount needs a source");
      Mounts.push({ Type: type, Source: resolve(folder, source.replace(/^~(?=\/|$)/, homedir)), ...place });
    } else if (type === "volume") {
      const Source = source === "" ? "" : volumes.get(source);
      if (service.get("image") === undefined)
        item.refuse("a volume needs an image: for a folder, write its path");
      else if (Source === undefined) item.refuse(`undefined volume ${source}: add it to the file's volumes`);
      else if (Source === "" && place.ReadOnly) item.refuse("a volume without a source cannot be read-only");
      else Volumes.push({ Source, ...place });
    }
  }
  return { Mounts, Volumes };
}

function longForm(item: ComposeValue) {
  const type = item.get("type")?.oneOf("volume", "bind", "tmpfs") ?? "volume";
  return {
    type,
    source: item.get("source")?.text() ?? "",
    Target: item.get("target")?.text() ?? "",
    ReadOnly: item.get("read_only")?.flag() ?? false,
    ...(type === "bind" && { CreateSource: item.get("bind")?.get("create_host_path")?.flag() }),
  };
}

function shortForm(item: ComposeValue): ReturnType<typeof longForm> {
  const [whole, source = "", Target = "", access] =
    /^(?:([^:]+):)?([^:]+)(?::(ro|rw))?$/.exec(item.text()) ?? [];
  if (whole === undefined) item.refuse("it should be [SOURCE:]TARGET[:ro|rw]");
  return { type: /^[./~]/.test(source) ? "bind" : "volume", source, Target, ReadOnly: access === "ro" };
}
