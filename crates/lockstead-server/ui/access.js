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
 * A name for a sample command: one that the key may read, unless that would need quotes in a shell.
 * @param {Identity} identity
 */
export function exampleName(identity) {
  const names = readableRanges(identity, "").map(({ name, isPrefix }) =>
    isPrefix ? `${name}demo` : name,
  );
  return names.find((name) => /^\w[\w./:-]*$/.test(name)) ?? "demo";
}

/**
 * Some name that the key may read.
 * @param {Identity} identity
 */
export function anyReadableName(identity) {
  return readableRanges(identity, "")[0]?.name || "-";
}

/**
 * The readable names that begin with `prefix`, as sorted ranges that don't overlap.
 * @param {Identity} identity
 * @param {string} prefix
 */
export function readableRanges(identity, prefix) {
  const sorted = ranges(identity.allow)
    .map((range) =>
      range.isPrefix && contains(range, prefix)
        ? { name: prefix, isPrefix: true }
        : range,
    )
    .filter(({ name }) => name.startsWith(prefix))
    .sort(
      (a, b) =>
        compareBytes(a.name, b.name) || Number(b.isPrefix) - Number(a.isPrefix),
    );
  return sorted.filter(
    ({ name }, index) =>
      !sorted.slice(0, index).some((earlier) => contains(earlier, name)),
  );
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

/**
 * The API orders names by their UTF-8 bytes, while `<` compares UTF-16.
 * @param {string} a
 * @param {string} b
 */
export function compareBytes(a, b) {
  const [left, right] = [a, b].map((name) => new TextEncoder().encode(name));
  const index = left.findIndex((byte, at) => byte !== right[at]);
  return index < 0
    ? left.length - right.length
    : left[index] - (right[index] ?? -1);
}
