// What `weft service ps`, `weft stack ps` and `weft node ps` share.

import type { Command } from "commander";
import type { ServicePort, Task } from "../../api/index.ts";
import { hasEnded } from "../../api/status/index.ts";
import { durationText, selectorPrefix } from "../../core/index.ts";
import { addListingOptions, idText, type Listing } from "../text/listing.ts";

/** The columns of a list of tasks. */
export const taskListing: Listing<Task> = {
  columns: [
    { name: "ID", header: "ID", value: ({ Id }, { whole }) => idText(Id, whole) },
    { name: "Name", header: "NAME", value: ({ Name }) => Name },
    { name: "Node", header: "NODE", value: ({ Node }) => Node },
    { name: "Networks", header: "NETWORKS", value: ({ Networks }) => Networks.join(",") },
    { name: "Image", header: "IMAGE", value: ({ Image = "" }, { whole }) => imageText(Image, whole) },
    { name: "Ports", header: "PORTS", value: ({ Ports = [] }) => portsText(Ports) },
    { name: "DesiredState", header: "DESIRED STATE", value: ({ DesiredState }) => DesiredState },
    { name: "CurrentState", header: "CURRENT STATE", value: (task, { now }) => stateText(task, now) },
    { name: "Error", header: "MESSAGE", value: ({ Message }) => Message },
  ],
  shown: ["Name", "Node", "Networks", "DesiredState", "CurrentState", "Error"],
  id: ({ Id }, { whole }) => idText(Id, whole),
};

/** Returns an image's name. Its tag tells what runs, so only its digest is left out unless `whole` is true. */
export function imageText(image: string, whole: boolean): string {
  return whole ? image : image.replace(/@sha256:.*/, "");
}

/** Returns ports as `*:8080->80/tcp`. The star marks a port of the routing mesh that is open at all addresses. */
export function portsText(ports: readonly ServicePort[]): string {
  return ports
    .map(
      ({ HostAddress, Published, Target, Protocol, Mode }) =>
        `${selectorPrefix(HostAddress ?? (Mode === "ingress" ? "*" : undefined))}${Published}->${Target}/${Protocol}`,
    )
    .join(", ");
}

/** Adds the options of a command that lists tasks. */
export function addTaskListOptions(command: Command): Command {
  return addListingOptions(command, "id, name, service, node, label, state or desired-state");
}

function stateText(task: Task, now: number): string {
  const { State, Changed, NotBefore } = task;
  const words = (ms: number) => durationText(ms).toLowerCase();
  const waitMs = NotBefore === undefined ? 0 : Date.parse(NotBefore) - now;
  if (State === "pending" && waitMs > 0) return `restarts in ${words(waitMs)}`;
  const time = words(now - Date.parse(Changed));
  return hasEnded(task) ? `${State} ${time} ago` : `${State} for ${time}`;
}
