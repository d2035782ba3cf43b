import { deepEqual, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

const manifest = (folder: string) => JSON.parse(readFileSync(join(__dirname, folder, 'package.json'), 'utf8'));

test('a git URL installs the same package as npm pack', () => {
  const [packed, git] = [manifest('../..'), manifest('../../../..')];
  for (const field of ['name', 'version', 'license', 'dependencies', 'peerDependencies']) deepEqual(git[field], packed[field], field);
  for (const field of ['main', 'types']) deepEqual(git[field], `infra/cdk/${packed[field]}`);
  for (const [name, version] of Object.entries(git.devDependencies)) deepEqual(version, packed.devDependencies[name], name);
});

test('the package has the version and the licences of the libraries', () => {
  const read = (file: string) => readFileSync(join(__dirname, file), 'utf8');
  deepEqual(manifest('../..').version, /^version = "(.*)"/m.exec(read('../../../../Cargo.toml'))?.[1]);
  for (const name of ['LICENSE-APACHE', 'LICENSE-MIT']) deepEqual(read(`../../${name}`), read(`../../../../${name}`));
  for (const folder of ['../..', '../../../..']) ok(manifest(folder).files.includes('LICENSE-*'), folder);
});
