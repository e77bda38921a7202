// A reporter for node:test. It writes each test's result as a line of JSON, for test_page.py.

import { inspect } from "node:util";

export default async function* report(events) {
  for await (const { type, data } of events) {
    const hasEnded = type === "test:pass" || type === "test:fail";
    if (!hasEnded || data.skip || data.details.type === "suite") continue;
    const { error } = data.details;
    const failure = type === "test:fail" ? inspect(error.cause ?? error) : null;
    yield `${JSON.stringify([data.name, failure])}\n`;
  }
}
