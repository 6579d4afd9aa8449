import assert from "node:assert/strict";
import { test } from "node:test";
import { arrangeToFit, rearrange, zoomToFit } from "../../../../src/cli/ui/map/fit.ts";
import { graphOf } from "../../../../src/cli/ui/map/graph.ts";
import { Grid } from "../../../../src/cli/ui/map/grid.ts";
import { groupings } from "../../../../src/cli/ui/map/groups.ts";
import { fourStacks, sampleCluster, shopAndBlog, snapshotOf } from "../sample-cluster.ts";

/** The map's share of a 1366×768 window. */
const size = { width: 990, height: 650 };

for (const { stacks, minZoom } of [
  { stacks: 1, minZoom: 1 },
  { stacks: 2, minZoom: 0.7 },
  { stacks: 8, minZoom: 0.48 },
])
  test(`fits ${5 * stacks} services on a laptop screen at a zoom of at least ${minZoom}`, () => {
    for (const groupBy of groupings) {
      const graph = graphOf(snapshotOf(sampleCluster({ stacks })), { groupBy, unfolded: new Set() });
      const arranged = arrangeToFit(graph, size);
      const zoom = zoomToFit(arranged, size);
      assert.ok(zoom >= minZoom && zoom <= 1, `${zoom} by ${groupBy}`);
      for (const frame of arranged.layout.frames) {
        const { left, top, width, height } = new Grid(size.width, arranged.columns).frame(frame);
        assert.ok((left + width) * zoom <= size.width && (top + height) * zoom <= size.height);
      }
    }
  });

for (const groupBy of ["network", "stack"] as const)
  test(`lines run rightward or down when grouping by ${groupBy}, whatever order the flows arrive in`, () => {
    const cluster = shopAndBlog();
    const graphWith = (flows: typeof cluster.flows) =>
      graphOf(snapshotOf({ ...cluster, flows }), { groupBy, unfolded: new Set() });
    const graph = graphWith(cluster.flows);
    const arranged = arrangeToFit(graph, size);
    const cellOf = (card: string) => arranged.layout.cells.get(card) ?? assert.fail(card);
    for (const line of graph.lines) {
      const [from, to] = [cellOf(line.from), cellOf(line.to)];
      assert.ok(
        from.column < to.column || (from.column === to.column && from.row < to.row),
        `${line.from} → ${line.to}`,
      );
    }
    assert.ok(zoomToFit(arranged, size) > 0.85);
    assert.deepEqual(arrangeToFit(graphWith(cluster.flows.toReversed()), size), arranged);
    const nodes = arranged.layout.frames.find(({ group }) => group === "nodes") ?? assert.fail();
    assert.equal(nodes.columns * nodes.rows, 2);
  });

for (const groupBy of groupings)
  test(`stacks that are deployed one service at a time don't pile up when grouping by ${groupBy}`, () => {
    const graphWith = (count: number) =>
      graphOf(snapshotOf(fourStacks(count)), { groupBy, unfolded: new Set() });
    let arranged = arrangeToFit(graphWith(1), size);
    for (let count = 2; count <= 25; count++) arranged = rearrange(graphWith(count), arranged, size);
    assert.ok(zoomToFit(arranged, size) >= 0.64, `${zoomToFit(arranged, size)}`);
  });

test("cards stay in place while new ones fit at a detailed zoom", () => {
  const [before, after] = [5, 7].map((count) =>
    graphOf(snapshotOf(fourStacks(count)), { groupBy: "network", unfolded: new Set() }),
  );
  const first = arrangeToFit(before, size);
  const { cells } = rearrange(after, first, size).layout;
  for (const [id, cell] of first.layout.cells) assert.deepEqual(cells.get(id), cell);
});
