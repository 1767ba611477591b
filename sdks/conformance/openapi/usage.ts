// Calls as a user of openapi-typescript would write them. The file is compiled, not run.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

const client = createClient<paths>({ baseUrl: "http://localhost:7180" });

export async function allocate(key: string): Promise<number | undefined> {
  const { data, error } = await client.POST("/v1/alloc", { body: { space: "conv", key } });
  if (error) throw new Error(`${error.detail}; may have allocated: ${error.may_have_allocated}`);
  return data.first;
}

export async function allocateMany(keys: string[]): Promise<(number | string)[] | undefined> {
  const { data } = await client.POST("/v1/alloc", { body: { keys, counts: keys.map(() => 2), partial: true } });
  return data?.results?.map((result) => ("error" in result ? result.error.kind : result.first));
}

export async function others(key: string): Promise<(number | string | undefined)[]> {
  const current = await client.GET("/v1/current", { params: { query: { key: [key] } } });
  const diff = await client.POST("/v1/diff", { body: { key, last: "7" } });
  const gaps = await client.POST("/v1/gaps", { body: { key } });
  const advance = await client.POST("/v1/advance", { body: { key, to: 7 } });
  const ids = await client.POST("/v1/ids/{kind}", { params: { path: { kind: "snowflake" } }, body: {} });
  await client.POST("/v1/watch", { body: { keys: [key] }, parseAs: "stream" });
  // @ts-expect-error: the types are strict enough to catch a misspelled field.
  await client.POST("/v1/advance", { body: { key, too: 7 } });
  return [current.data?.current, diff.data?.missing, gaps.data?.gaps?.[0]?.from, advance.data?.before, ids.data?.ids[0]?.id];
}
