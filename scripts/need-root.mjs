// Fails early with a clear message when not run as root.
if (process.getuid?.() !== 0) {
  console.error("weft makes network namespaces, which needs root: run this command as root.");
  process.exit(1);
}
