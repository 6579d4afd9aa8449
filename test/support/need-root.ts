/** Throws unless this process runs as root. Call it from fixtures that create namespaces or mounts. */
export function needRoot(): void {
  if (process.getuid?.() !== 0) throw new Error("this test uses the real kernel. Run it as root");
}
