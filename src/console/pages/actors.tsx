// The supervision tree of the node: what waits for each actor, and how often it has failed.

import { count } from '../format';
import { useLoaded } from '../loaded';
import { Badge, Card, Loading, Name, Problem, Time } from '../parts/basics';
import type * as Api from '../schemas';
import { t } from '../texts';

export function Actors() {
  const { data, error } = useLoaded<Api.Actors>('/v1/actors', 2000);
  const tops = [...new Set(data?.actors.map(({ path }) => path[0] ?? ''))];
  return (
    <>
      <div class="title">
        <h1>{t.pages.actors}</h1>
      </div>
      <Problem error={error} />
      {!data && !error && <Loading />}
      {tops.map((top) => (
        <Card key={top} title={top}>
          <ul class="rows wrapping">
            {data?.actors
              .filter(({ path }) => path[0] === top)
              .map((actor) => (
                <OneActor key={actor.path.join('/')} actor={actor} />
              ))}
          </ul>
        </Card>
      ))}
    </>
  );
}

function OneActor({ actor: { path, running, mailbox, restarts, last_failure } }: { actor: Api.ActorState }) {
  const tone = restarts > 0 ? 'warning' : 'ok';
  return (
    <li>
      <Badge tone={running > 0 ? tone : 'off'}>{t.actors.running(count(running))}</Badge>
      <Name text={path.slice(path.length > 1 ? 1 : 0).join(' › ')} />
      <small class="end">{t.actors.figures(count(mailbox), count(restarts))}</small>
      {last_failure && (
        <p>
          {t.actors.lastFailure} <Time at={last_failure.at} />: {last_failure.message}
        </p>
      )}
    </li>
  );
}
