// The parts of a form that choose where files are stored and how often, for backups and the data export.

import { field, named, valueAt } from "../../components/forms/draft.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { DAY_MS } from "../../lib/dates.js";
import { number } from "../../lib/format.js";
import { siteName } from "../../lib/names.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").Option} Option */
/** @typedef {import("../../components/forms/draft.js").FieldSpec} FieldSpec */
/**
 * A destination in the form. Each kind keeps its own input, and only that of `kind` is saved. A cell without a kind uses the default.
 * @typedef {object} Place
 * @property {string} [kind] `directory` or `s3`.
 * @property {Partial<backup.Destination>} [directory] Without a node, the directory is shared.
 * @property {Partial<backup.Destination> & {secretKey?: string}} [s3]
 */
/** @typedef {{main: Place, cells: Record<string, Place>}} Places */
/** @typedef {Omit<Awaited<ReturnType<typeof loadPlaces>>, "places"> & {settings: Places}} Stored */
/** The placeholders of a path and of a bucket's URL. @typedef {{directory: string, bucket: string}} Examples */

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;

/** @param {backup.Destination | undefined} destination @param {string} node The node to propose for a directory. @returns {Place} */
function toPlace(destination, node) {
  if (!destination) return { directory: { node } };
  return destination.url.startsWith("s3://")
    ? { kind: "s3", s3: destination, directory: { node } }
    : { kind: "directory", directory: destination };
}

/** Returns the destinations for a form, and what it needs to know about the cluster. @param {{destination?: backup.Destination, cells: backup.CellDestination[]}} [settings] */
export async function loadPlaces(settings) {
  const [{ groups, answeredBy, nodes }, layout] = await Promise.all([
    connection.call("ClusterService/GetStatus", {}),
    connection.call("ClusterService/GetLayout", {}),
  ]);
  const own = new Map(settings?.cells.map(({ cell, destination }) => [cell, destination]));
  const names = new Set([...groups.filter(({ cell }) => cell !== 0).map(({ group }) => group), ...own.keys()]);
  const cells = Object.fromEntries([...names].map((cell) => [cell, toPlace(own.get(cell), answeredBy)]));
  const main = { kind: "directory", ...toPlace(settings?.destination, answeredBy) };
  return { places: { cells, main }, nodes, homes: layout.cells };
}

/**
 * Stores a secret access key that the user typed. The secret gets a new name, so that the current destination keeps
 * working if the new settings are refused.
 * @param {Place} place @param {Place | undefined} stored @returns {Promise<Partial<backup.Destination>>}
 */
async function toDestination({ kind, directory = {}, s3: { secretKey, ...bucket } = {} }, stored) {
  if (kind === "directory")
    return { ...directory, shared: !directory.node, sites: directory.node ? [] : directory.sites };
  if (!secretKey && bucket.accessKeyId !== stored?.s3?.accessKeyId)
    throw new ApiError({ message: t("secretRequired") });
  if (!secretKey) return bucket;
  const secret = `backup-${bucket.accessKeyId}-${newId().slice(0, 8)}`;
  await connection.call("SecretService/SetSecret", {
    requestId: newId(),
    name: secret,
    value: secretKey,
    purpose: "SECRET_PURPOSE_BACKUP",
    endpointUrl: bucket.endpoint,
  });
  return { ...bucket, secret };
}

/** @param {Places} form @param {Places} stored */
export async function toDestinations({ main, cells }, stored) {
  const own = Object.entries(cells).filter(([, { kind }]) => kind);
  return {
    destination: await toDestination(main, stored.main),
    cells: await Promise.all(
      own.map(async ([cell, place]) => ({ cell, destination: await toDestination(place, stored.cells[cell]) })),
    ),
  };
}

/** @param {string[]} at The path of the place. @param {Option[]} otherKinds @param {Stored} stored @param {Examples} examples */
export function placeFields(at, otherKinds, { nodes, settings }, examples) {
  const placeIn = (/** @type {unknown} */ form) => /** @type {Place} */ (valueAt(form, at));
  /** @param {string} kind @returns {(key: string, label: string, rest?: Partial<FieldSpec>) => FieldSpec} */
  const fieldOf = (kind) => (key, label, rest) =>
    field([...at, kind, key], label, { when: (form) => placeIn(form).kind === kind, ...rest });
  const [directory, s3] = [fieldOf("directory"), fieldOf("s3")];
  const nodeOptions = named(nodes.map(({ node }) => node));
  /** @type {Partial<FieldSpec>} */
  const sites = {
    kind: "checks",
    hint: t("sitesHint"),
    options: [...new Set(nodes.map(({ site }) => site))].map((site) => [site, siteName(site)]),
  };
  const hasSecret = !!placeIn(settings).s3?.secret;
  return [
    field([...at, "kind"], t("storage"), { options: [...otherKinds, ["directory", t("directory")], ["s3", t("s3")]] }),
    directory("url", t("path"), {
      attributes: { required: true, pattern: "/.*", placeholder: examples.directory },
    }),
    directory("node", t("storedOn"), {
      hint: t("storedOnHint"),
      options: [...nodeOptions, ["", t("sharedDirectory")]],
    }),
    directory("sites", t("sites"), {
      ...sites,
      when: (form) => placeIn(form).kind === "directory" && !placeIn(form).directory?.node,
    }),
    s3("url", t("bucket"), {
      attributes: { required: true, pattern: "s3://.+", placeholder: examples.bucket },
    }),
    s3("endpoint", shared("endpoint"), { attributes: { type: "url", placeholder: "Amazon S3" } }),
    s3("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" }),
    s3("region", t("region"), { attributes: { placeholder: "us-east-1" } }),
    s3("accessKeyId", t("accessKeyId"), { attributes: { required: true, spellcheck: false } }),
    s3("secretKey", t("secretKey"), {
      attributes: {
        type: "password",
        autocomplete: "new-password",
        required: !hasSecret,
        placeholder: hasSecret ? t("secretStored") : "",
      },
    }),
    s3("node", t("uploadedBy"), { options: [["", t("anyNode")], ...nodeOptions] }),
    s3("caFile", t("caFile"), { attributes: { placeholder: t("systemCas") } }),
    s3("sites", t("sites"), sites),
  ];
}

/** Includes the stored interval, which the CLI can set to any value. @param {number} storedMs @param {number[]} choicesMs @returns {Option[]} */
export function intervalOptions(storedMs, choicesMs) {
  return [...new Set([0, storedMs, ...choicesMs])]
    .sort((a, b) => a - b)
    .map((ms) => {
      const [unit, size] =
        ms % DAY_MS === 0 ? ["day", DAY_MS] : ms % HOUR_MS === 0 ? ["hour", HOUR_MS] : ["minute", MINUTE_MS];
      return [String(ms), ms === 0 ? t("onRequest") : number(ms / size, { style: "unit", unit, unitDisplay: "long" })];
    });
}

/** Returns a group of fields for each cell. @param {Stored} stored @param {Examples} examples */
export function cellGroups(stored, examples) {
  /** @param {string} cell */
  function cellGroup(cell) {
    const home = stored.homes.find((entry) => entry.cell === cell)?.home;
    const text = home && t("cellText", { site: siteName(home) });
    return {
      title: t("cellTitle", { cell: home ? `${siteName(home)} (${cell})` : cell }),
      text,
      fields: placeFields(["cells", cell], [["", t("sameAsDefault")]], stored, examples),
    };
  }
  return Object.keys(stored.settings.cells).map(cellGroup);
}
