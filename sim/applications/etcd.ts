import { request } from 'node:http';
import { json } from 'node:stream/consumers';
import { localError } from '../../client/errors.ts';
import type { Action, Result } from '../checks/register.ts';
import { APPLICATION_LOGIN } from './access.ts';
import type { Application, Workload } from './application.ts';
import { Holders } from './holders.ts';
import { useRegister } from './keys.ts';
import { TTL_SECONDS } from './run.ts';

const CALL_TIMEOUT_MS = 3_000;
/** The part of its TTL for which a client relies on a lease that it does not renew. */
const SAFE_TTL_MS = TTL_SECONDS * 900;

/** The fields of all replies that are used here. The gateway sends 64-bit numbers as strings, and omits defaults. */
interface Reply {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly {
    readonly value: string;
    readonly mod_revision: string;
    readonly create_revision: string;
  }[];
  readonly succeeded?: boolean;
  readonly responses?: readonly { readonly response_range: Reply }[];
  readonly key?: string;
  readonly token?: string;
}

/** Calls of etcd's JSON gateway, each to a random node. */
export function etcdWorkloads(): Record<string, Workload> {
  const holders = new Holders('/etcd-lock/');
  return {
    'etcd KV': application =>
      useRegister(application, (key, action) => callKv(application, btoa(key), action)),
    async 'etcd lock'(application) {
      const lease = application.run.rng.between(2 ** 30, 2 ** 31);
      const expiry = new AbortController();
      application.host.clock.after(SAFE_TTL_MS, () => expiry.abort());
      await post(application, 'lease/grant', { ID: lease, TTL: TTL_SECONDS });
      const { key = '' } = await post(application, 'lock/lock', { name: btoa('/etcd-lock'), lease });
      const [entry] = (await post(application, 'kv/range', { key })).kvs ?? [];
      application.run.check(
        'a lease does not expire before its TTL',
        !!entry || expiry.signal.aborted,
        atob(key),
      );
      const fence = Number(entry?.create_revision ?? -1);
      if (entry)
        await holders.hold(application, {
          signal: expiry.signal,
          fence,
          guard: { key: atob(key), create: fence },
        });
      await post(application, 'lease/revoke', { ID: lease });
    },
  };
}

async function callKv(application: Application, key: string, action: Action): Promise<Result> {
  const txn = (mod: number, success: object, failure: object): Promise<Reply> => {
    const compare = [{ key, target: 'MOD', result: 'EQUAL', mod_revision: mod }];
    return post(application, 'kv/txn', { compare, success: [success], failure: [failure] });
  };
  const get = { request_range: { key } };
  if (action.op !== 'set') {
    // A Txn without writes bypasses the log.
    const isTxn = application.run.rng.chance(0.5);
    const reply = await (isTxn ? txn(0, get, get) : post(application, 'kv/range', { key }));
    const [entry] = (reply.responses?.[0]?.response_range ?? reply).kvs ?? [];
    return { kind: 'ok', value: entry ? atob(entry.value) : null, mod: Number(entry?.mod_revision ?? 0) };
  }
  const put = { key, value: btoa(action.value) };
  const mod = action.if !== undefined && 'mod' in action.if ? action.if.mod : undefined;
  const reply = await (mod === undefined
    ? post(application, 'kv/put', put)
    : txn(mod, { request_put: put }, get));
  if (mod !== undefined && !reply.succeeded) return { kind: 'conflict' };
  return { kind: 'ok', mod: Number(reply.header.revision) };
}

type Caller = Pick<Application, 'host' | 'run' | 'etcdAddresses' | 'etcdToken'>;

/** Resolves with a token. */
export async function authenticate(caller: Caller): Promise<string | undefined> {
  const { user: name, password } = APPLICATION_LOGIN;
  return (await send(caller, 'auth/authenticate', { name, password })).token;
}

/** Logs in first, if necessary. */
async function post(application: Application, path: string, body: object): Promise<Reply> {
  if (application.run.hasAccessControl) application.etcdToken ??= await authenticate(application);
  return send(application, path, body);
}

/** The errors of etcd do not say whether a write was applied, so each rejection is indefinite. */
function send({ host, run, etcdAddresses, etcdToken }: Caller, path: string, body: object): Promise<Reply> {
  const address = run.rng.pick(etcdAddresses());
  const headers = etcdToken === undefined ? {} : { authorization: etcdToken };
  return new Promise((resolve, reject) => {
    const fail = ({ message }: Error): void => reject(localError('LEADER_LOST', message, { op: path }));
    const createConnection = () => host.network.connect(address);
    const call = request(
      { ...address, method: 'POST', path: `/v3/${path}`, headers, createConnection },
      response => {
        const settle = (reply: unknown): void =>
          response.statusCode === 200 ? resolve(reply as Reply) : fail(reply as Error);
        json(response).then(settle, fail);
      },
    );
    const timer = host.clock.after(CALL_TIMEOUT_MS, () => call.destroy(new Error('no reply')));
    call.on('error', fail).on('close', () => timer.stop());
    call.end(JSON.stringify(body));
  });
}
