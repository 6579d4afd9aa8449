// Fails early with a clear message when not run as root.
if (process.getuid?.() !== 0) {
  console.error("weft needs root to create network namespaces. Run this command as root.");
  process.exit(1);
}
