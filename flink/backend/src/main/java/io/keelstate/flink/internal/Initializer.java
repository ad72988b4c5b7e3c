package io.keelstate.flink.internal;

import java.lang.annotation.ElementType;
import java.lang.annotation.Target;

/** Tells NullAway that a method sets fields before the object is handed out. */
@Target(ElementType.METHOD)
@interface Initializer {}
