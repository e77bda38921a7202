// A server in Node.js. At SIGTERM it finishes its requests, and then has to end by itself.

import { appendFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

const { CLIENTS, JOURNAL, PORT } = process.env;
const { Client } = await import(`${CLIENTS}/node/index.js`);
const client = new Client();

const server = createServer(async (request, response) => {
  const query = new URL(request.url, "http://localhost").searchParams;
  const name = query.get("name");
  const note = (event, detail) =>
    appendFileSync(JOURNAL, `${event} node ${process.pid} ${name} ${detail}\n`);
  const options = {
    ttl: 5_000,
    wait: Infinity,
    signal: AbortSignal.timeout(60_000),
  };
  try {
    await client.withLock(name, options, async ({ fence }) => {
      note("begin", fence);
      await sleep(1_000 * query.get("seconds"));
      note("end", fence);
    });
  } catch (error) {
    note("error", error.message);
  }
  response.end();
});
server.listen(PORT, "127.0.0.1");
process.on("SIGTERM", () => server.close());
