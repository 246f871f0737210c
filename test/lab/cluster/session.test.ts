import { expect } from 'chai';
import { Session } from '../../../lab/cluster/session.ts';
import { Sandbox } from '../../../lab/web/sandbox/sandbox.ts';

describe("help at the lab's prompt", () => {
  const externalLines: string[] = [];
  let session: Session;

  before(() => {
    session = new Session(new Sandbox({ stage: 2, size: 1, seed: 1 }), undefined, {
      names: ['watch'],
      run: async line => void externalLines.push(line),
      interrupt: () => false,
    });
  });

  it('help COMMAND and COMMAND --help describe only that command', async () => {
    for (const name of ['set', 'get', 'kill', 'partition', 'use', 'quit']) {
      const text = await session.execute(`help ${name}`);
      expect(text)
        .to.match(new RegExp(`^ *${name} `))
        .and.not.include('restart');
      for (const line of [`${name} --help`, `${name} n1 --help`, `@n1 ${name} --help`])
        expect(await session.execute(line), line).to.equal(text);
    }
    expect(session.hasQuit).to.equal(false);
  });

  it('a name that is a command for both keys and nodes has both descriptions', async () => {
    expect(await session.execute('help remove'))
      .to.include('remove KEY')
      .and.include('remove n3');
  });

  it('a command of the CLI prints its own help', async () => {
    await session.execute('help watch');
    expect(externalLines).to.deep.equal(['watch --help']);
  });

  it('help for a misspelt command suggests the right one', async () => {
    expect(await session.execute('help partiton')).to.include('did you mean partition?');
  });
});
