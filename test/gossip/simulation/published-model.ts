/**
 * Returns the share of nodes that know an update after `ms`, by the formula of Serf's simulator page
 * (www.serf.io/docs/internals/simulator.html) for gossip to 3 nodes every 200 ms.
 */
export function publishedShare(nodes: number, loss: number, ms: number): number {
  const rounds = Math.floor(ms / 200);
  const contact = (3 / nodes) * (1 - loss) * 0.5;
  return 1 / (1 + (nodes + 1) * Math.exp(-contact * nodes * rounds));
}

/** Returns after how many ms a share of the nodes knows an update. The model never reaches 1; 0.9999 stands for it. */
export function publishedTime(nodes: number, loss: number, share: number): number {
  const wanted = Math.min(share, 0.9999);
  let ms = 0;
  while (publishedShare(nodes, loss, ms) < wanted) ms += 200;
  return ms;
}
