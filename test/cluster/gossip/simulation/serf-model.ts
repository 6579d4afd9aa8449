/**
 * Returns the fraction of nodes that an update reaches within `ms`, using the formula from Serf's simulator
 * (www.serf.io/docs/internals/simulator.html) with a fanout of 3 and a 200 ms interval.
 */
export function modelFraction(nodes: number, loss: number, ms: number): number {
  const rounds = Math.floor(ms / 200);
  const contact = (3 / nodes) * (1 - loss) * 0.5;
  return 1 / (1 + (nodes + 1) * Math.exp(-contact * nodes * rounds));
}

/**
 * Returns the time in ms for an update to reach a fraction of the nodes. The model is asymptotic, so 1 is
 * treated as 0.9999.
 */
export function modelTime(nodes: number, loss: number, fraction: number): number {
  const wanted = Math.min(fraction, 0.9999);
  let ms = 0;
  while (modelFraction(nodes, loss, ms) < wanted) ms += 200;
  return ms;
}
