// The scopes of an API key. The node enforces them; the page reads them so that it asks only for what it may have.

/** @import { Identity } from "./types.js" */
/** @typedef {{ name: string, isPrefix: boolean }} Range All names with a prefix, or one name. */

/**
 * Whether the key sees every lock, and the cluster. Each verb includes `read`.
 * @param {Identity} identity
 */
export function readsAll(identity) {
  return ranges(identity.allow).some(
    ({ name, isPrefix }) => isPrefix && name === "",
  );
}

/**
 * @param {Identity} identity
 * @param {string} name
 */
export function mayRead(identity, name) {
  return ranges(identity.allow).some((range) => contains(range, name));
}

/**
 * Whether the key may break the lock, and pause its job.
 * @param {Identity} identity
 * @param {string} name
 */
export function mayAdminister(identity, name) {
  const scopes = identity.allow.filter((scope) => scope.startsWith("admin:"));
  return ranges(scopes).some((range) => contains(range, name));
}

/**
 * Whether the key may read any name that begins with `prefix`. The API refuses other prefixes. The scope for the
 * metrics does not count.
 * @param {Identity} identity
 * @param {string} prefix
 */
export function mayReadUnder(identity, prefix) {
  const scopes = identity.allow.filter((scope) => scope !== "read:/metrics");
  return ranges(scopes).some(
    (range) => contains(range, prefix) || range.name.startsWith(prefix),
  );
}

/**
 * A name for a sample command: one that the key may read, unless that would need quotes in a shell.
 * @param {Identity} identity
 */
export function exampleName(identity) {
  const names = ranges(identity.allow).map(({ name, isPrefix }) =>
    isPrefix ? `${name}demo` : name,
  );
  return names.find((name) => /^\w[\w./:-]*$/.test(name)) ?? "demo";
}

/**
 * Some name that the key may read.
 * @param {Identity} identity
 */
export function anyReadableName(identity) {
  return ranges(identity.allow)[0]?.name || "-";
}

/**
 * @param {string[]} scopes Such as `read:jobs/*`.
 * @returns {Range[]}
 */
function ranges(scopes) {
  return scopes.map((scope) => {
    const isPrefix = scope.endsWith("*");
    return {
      name: scope.slice(scope.indexOf(":") + 1, isPrefix ? -1 : undefined),
      isPrefix,
    };
  });
}

/**
 * @param {Range} range
 * @param {string} name
 */
function contains(range, name) {
  return range.isPrefix ? name.startsWith(range.name) : name === range.name;
}
