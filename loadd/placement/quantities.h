// The kinds of figures by which placement decides. Each has to be named where it is made, so one
// cannot be passed for another, and different kinds cannot be added or compared. Products and
// quotients are plain numbers, since the cost is made of them.
#pragma once

#include <fmt/format.h>

#include <concepts>

namespace drover {

template <class Unit>
class Quantity {
 public:
  constexpr Quantity() = default;
  constexpr explicit Quantity(double value) : value_(value) {}

  constexpr operator double() const { return value_; }
  constexpr Quantity& operator+=(Quantity more) { return *this = *this + more; }
  constexpr Quantity& operator*=(double factor) { return *this = Quantity(value_ * factor); }
  friend constexpr Quantity operator+(Quantity a, Quantity b) {
    return Quantity(a.value_ + b.value_);
  }
  friend constexpr Quantity operator-(Quantity a, Quantity b) {
    return Quantity(a.value_ - b.value_);
  }

 private:
  double value_ = 0;
};

template <class A, class B>
concept DifferentUnits = !std::same_as<A, B>;

// clang-format off
template <class A, DifferentUnits<A> B> void operator+(Quantity<A>, Quantity<B>) = delete;
template <class A, DifferentUnits<A> B> void operator-(Quantity<A>, Quantity<B>) = delete;
template <class A, DifferentUnits<A> B> void operator==(Quantity<A>, Quantity<B>) = delete;
template <class A, DifferentUnits<A> B> void operator<=>(Quantity<A>, Quantity<B>) = delete;
// clang-format on

/// By the clock.
using Seconds = Quantity<struct SecondsUnit>;
using CpuSeconds = Quantity<struct CpuSecondsUnit>;
/// CPU seconds for each second.
using Cpus = Quantity<struct CpusUnit>;
/// Calls or bytes for each CPU second of a process.
using PerCpuSecond = Quantity<struct PerCpuSecondUnit>;
/// From 0 to 1.
using Share = Quantity<struct ShareUnit>;

}  // namespace drover

template <class Unit>
struct fmt::formatter<drover::Quantity<Unit>> : fmt::formatter<double> {};
