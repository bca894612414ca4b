// Uses the types that openapi-typescript has generated: node use_client.mjs URL. test_generated_clients.py runs it.
import createClient from "openapi-fetch";
import type { paths } from "./coracle.mjs";

declare const process: { argv: string[] };

function expect<T>(got: T, expected: T) {
  if (got !== expected) throw new Error(`got ${got}, expected ${expected}`);
}

const client = createClient<paths>({ baseUrl: process.argv[2] });
const params = { path: { key: "app/a b?é" } };

await client.POST("/v1/data", { body: { k: params.path.key, v: "blue" } });
expect((await client.GET("/v1/data/{key}", { params, headers: { Accept: "application/octet-stream" }, parseAs: "text" })).data, "blue");

// openapi-fetch encodes every body as JSON, unless it gets a serializer.
const lease = (await client.POST("/v1/leases", { params: { query: { ttl: 600 } } })).data!.lease;
await client.PUT("/v1/data/{key}", { params: { ...params, query: { lease } }, body: "green", bodySerializer: (value) => value });
const { data } = await client.GET("/v1/data/{key}", { params });
expect(typeof data === "object" && `${data.v} ${data.lease}`, `green ${lease}`);

expect((await client.DELETE("/v1/data/{key}", { params })).data?.deleted, true);
expect((await client.GET("/v1/data/{key}", { params })).error?.error.code, "not_found");
await client.POST("/v1/txn", { body: { then: [{ op: "put", k: "app/done", v: "" }] } });
