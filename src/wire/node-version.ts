/**
 * Advice for a version of Node.js that `engines` excludes, because its `require` cannot load an ES module. Most commands
 * work there all the same, so only those that fail mention it.
 */
export function outdatedNodeAdvice(version: string = process.versions.node): string | undefined {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major > 22 || (major === 22 && minor >= 12) || (major === 20 && minor >= 19)) return undefined;
  return `Node.js ${version} is not supported: use 22.12 or later, or 20.19 or a later 20.x`;
}
