-- The figures of test_plant.py, second by second. `events` has device, t (epoch seconds), state, made, bad and quality.
SET TimeZone = 'Europe/Berlin';
CREATE TABLE seconds AS
WITH clock AS (SELECT t, to_timestamp(t)::TIMESTAMP AS wall FROM range(getvariable('start'), getvariable('end')) AS r(t)),
days AS (SELECT t, wall::TIME AS time, (wall - INTERVAL 6 HOUR)::DATE AS day FROM clock)
SELECT t, day || CASE WHEN hour(time) BETWEEN 6 AND 13 THEN ' early' ELSE ' night' END AS shift,
    time >= '09:00' AND time < '09:15' OR time >= '03:30' AND time < '04:00' AS is_break
FROM days
WHERE day <> '2026-03-31' AND (hour(time) BETWEEN 6 AND 13 AND isodow(day) <= 5 OR hour(time) NOT BETWEEN 6 AND 21);

WITH held AS (
    SELECT s.*, CASE WHEN e.quality = 'good' AND s.t - e.t < 300 THEN e.state END AS state
    FROM (SELECT * FROM seconds, (SELECT DISTINCT device FROM events)) s ASOF LEFT JOIN events e ON e.device = s.device AND e.t <= s.t
), times AS (
    SELECT shift, device, count_if(state IS NOT DISTINCT FROM 1) AS running_s,
        count(*) FILTER (state IN (0, 7) AND NOT is_break) AS idle_s, count(*) FILTER (state = 2 AND NOT is_break) AS planned_stop_s,
        count(*) FILTER (state = 3 AND NOT is_break) AS fault_s, count_if(state IS DISTINCT FROM 1 AND is_break) AS break_s,
        count_if(state IS NULL AND NOT is_break) AS no_data_s
    FROM held GROUP BY ALL
), steps AS (
    SELECT device, t, t - lag(t) OVER w AS waited, if(made < lag(made) OVER w, made, made - lag(made) OVER w) AS pieces,
        if(bad < lag(bad) OVER w, bad, bad - lag(bad) OVER w) AS scrap,
        -- A counter that only rises may be sent on change, so its silence is no gap.
        waited > 300 AND (lag(made) OVER w = lag(made, 2) OVER w OR made < lag(made) OVER w) AS is_gap
    FROM events WHERE quality = 'good' WINDOW w AS (PARTITION BY device ORDER BY t)
), counted AS (
    -- A reading at a border closes the shift before it.
    SELECT steps.*, shift FROM steps JOIN seconds ON seconds.t = steps.t - 1
), paced AS (
    -- The share of a step's pieces that were not made while the state was unknown. Those after a gap were made at its end.
    SELECT c.*, count_if(h.state IS NULL) AS unknown,
        if(unknown = 0 OR c.is_gap, 1, 1 - unknown / count_if(h.state IS NULL OR h.state = 1)) AS share
    FROM counted c JOIN held h ON h.device = c.device AND h.shift = c.shift AND h.t >= c.t - c.waited AND h.t < c.t
    GROUP BY c.device, c.t, c.waited, c.is_gap, c.pieces, c.scrap, c.shift
), rested AS (
    -- A counter that rests or pauses across a whole shift has counted nothing in it.
    SELECT DISTINCT shift, device, 0 AS pieces, 0 AS scrap, 1 AS share
    FROM steps JOIN seconds ON seconds.t >= steps.t - waited AND seconds.t < steps.t WHERE waited > 300 AND (pieces = 0 OR NOT is_gap)
), counts AS (
    SELECT shift, device, sum(pieces) AS pieces, sum(scrap) AS scrap, sum(pieces * share) * if(device = 'a', 2.5, 3) AS ideal_s
    FROM (FROM paced UNION ALL BY NAME FROM rested) GROUP BY shift, device
), sums AS (
    SELECT shift, device, sum(COLUMNS('_s$|pieces|scrap'))::DOUBLE FROM times LEFT JOIN counts USING (shift, device) GROUP BY CUBE (shift, device)
), machines AS (
    SELECT shift, device, running_s AS running, ideal_s AS ideal, ideal_s * (1 - scrap / nullif(pieces, 0)) AS good
    FROM sums WHERE device IS NOT NULL AND running_s > 0 AND pieces IS NOT NULL
), lines AS (
    -- The line adds up the ideal times of its machines.
    SELECT shift, sum(ideal) / sum(running) AS of_pace, sum(good) / nullif(sum(ideal), 0) AS of_scrap FROM machines GROUP BY shift
)
SELECT sums.* EXCLUDE ideal_s, running_s / nullif(running_s + idle_s + fault_s, 0) AS availability,
    if(device IS NULL, of_pace, ideal_s / nullif(running_s, 0)) AS performance,
    if(device IS NULL, of_scrap, 1 - scrap / nullif(pieces, 0)) AS quality, availability * performance * quality AS oee
FROM sums LEFT JOIN lines ON lines.shift IS NOT DISTINCT FROM sums.shift;
