/** Returns a Compose service's name in the cluster, which must be a single DNS label. */
export function serviceName(stack: string, key: string): string {
  return `${stack}_${key.replaceAll(".", "-")}`;
}
