// Kernel trace events have no timestamps and packet IDs change at each link, so the path is reconstructed
// from which events can follow each other.

import type { Sighting } from "../evidence.ts";
import { destinationText, hostOf, type Scene, type SeenPlace, type Step, sourceText } from "./scene.ts";

/** Returns the observed steps of the probe's forward or return path. */
export function pathOf(scene: Scene, way: Sighting["way"]): readonly Step[] {
  const unused = new Map(
    scene.places.map((place) => [
      place,
      place.sightings.filter((one) => one.probe === scene.probe && one.way === way),
    ]),
  );
  const steps: Step[] = [];
  for (let next = firstOf(scene, way, unused); next !== undefined; next = nextOf(scene, steps, unused)) {
    const { place, sighting } = next;
    const rest = unused.get(place) ?? [];
    unused.set(place, rest.slice(rest.indexOf(sighting) + 1));
    steps.push({ ...sighting, place, isBridged: isBridged(sighting, place, steps.at(-1)) });
  }
  return steps;
}

/** Whether the packet is about to be transmitted on a link. */
export function isExit({ hook, edge }: Sighting): boolean {
  return hook === "postrouting" && edge === "end";
}

/** Whether the packet has passed all of the receiver's hooks and is ready for socket delivery. */
export function hasArrived({ hook, edge, level, layer }: Sighting): boolean {
  return hook === "input" && edge === "end" && level === "ip" && layer === "inner";
}

type Unused = ReadonlyMap<SeenPlace, readonly Sighting[]>;
type Found = { readonly place: SeenPlace; readonly sighting: Sighting } | undefined;

function firstOf({ source, address, places }: Scene, way: Sighting["way"], unused: Unused): Found {
  if (source === undefined) return undefined;
  if (way === "there") return find([source], unused, (one) => isStart(one) && one.destination === address);
  // A reply from an untraced namespace first appears where it enters a host.
  const hosts = places.filter(({ container }) => container === "").reverse();
  return find(places, unused, isStart) ?? find([...hosts, source], unused, isEntry);
}

function nextOf({ places }: Scene, steps: readonly Step[], unused: Unused): Found {
  const last = steps.at(-1);
  if (last === undefined || hasArrived(last)) return undefined;
  const { place } = last;
  const inner = steps.findLast(({ layer }) => layer === "inner");
  const continues = (next: Sighting) => {
    if (next.layer === last.layer) return isSame(last, next) || isTranslated(last, next);
    return next.layer === "tunnel"
      ? isExit(last) && next.hook === "output"
      : inner === undefined || isSame(inner, next);
  };
  const here = find([place], unused, continues);
  if (!isExit(last) || (here !== undefined && !isEntry(here.sighting))) return here;
  // From a container, the next stop is its host. From a host, it is a local container or another host.
  const hosts = places.filter((other) => other.container === "" && other !== place);
  const nearestFirst =
    place.container === "" ? [...place.node.places.slice(1), ...hosts] : [hostOf(place) ?? place];
  const entry = (next: Sighting) => isEntry(next) && next.layer === last.layer;
  return (
    find(
      last.out === "lo" ? [place] : [...nearestFirst, ...places],
      unused,
      (next) => entry(next) && isSame(last, next),
    ) ??
    // A router between the two hosts may have applied NAT.
    find(
      place.container === "" ? hosts : [],
      unused,
      (next) => entry(next) && next.level !== "bridge" && next.destinationPort === last.destinationPort,
    )
  );
}

function find(places: readonly SeenPlace[], unused: Unused, fits: (sighting: Sighting) => boolean): Found {
  for (const place of places) {
    const sighting = unused.get(place)?.find(fits);
    if (sighting !== undefined) return { place, sighting };
  }
  return undefined;
}

function isStart({ hook, edge, level, layer }: Sighting): boolean {
  return hook === "output" && edge === "start" && level === "ip" && layer === "inner";
}

function isEntry({ hook, edge }: Sighting): boolean {
  return (hook === "ingress" || hook === "prerouting") && edge === "start";
}

function isSame(one: Sighting, other: Sighting): boolean {
  return sourceText(one) === sourceText(other) && destinationText(one) === destinationText(other);
}

/** NAT happens only within a hook. An address change elsewhere is another flow on the same port. */
function isTranslated(one: Sighting, next: Sighting): boolean {
  return one.edge === "start" && next.edge === "end" && one.hook === next.hook && one.level === next.level;
}

function isBridged({ level, layer }: Sighting, place: SeenPlace, before: Step | undefined): boolean {
  if (level !== "ip" || before?.place !== place || before.layer !== layer) return false;
  return before.level === "bridge" ? before.hook !== "input" : before.isBridged;
}
