<?php

// Prints what phpredis gets from the server at HOST PORT.
$r = new Redis();
$r->connect($argv[1], (int) $argv[2]);
var_dump(
    $r->select(3),
    $r->setNx('room', 0),
    $r->exists('room'),
    $r->get('room'),
    $r->incr('room'),
    $r->incrBy('room', 0),
    $r->setex('seeded', 60, 157),
    $r->incr('seeded', 2),
    $r->getSet('seeded', 200),
    $r->incrByFloat('seeded', 1),
    $r->mset(['13800000000' => 5, "\xac\xed\x00" => 6]),
    $r->mget(['13800000000', "\xac\xed\x00", 'missing']),
    $r->hSetNx('rooms', '7', 3),
    $r->hIncrBy('rooms', '7', 2),
    $r->hMGet('rooms', ['7', '8']),
    $r->hExists('rooms', '8'),
    $r->multi()->incr('room')->hIncrBy('rooms', '7', 1)->exec(),
    $r->pipeline()->incr('room')->get('room')->exec(),
    $r->getLastError()
);
