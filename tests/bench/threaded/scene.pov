camera { location <0, 2, -6> look_at 0 aperture 0.2 blur_samples 12 focal_point 0 }
light_source { <5, 8, -5> rgb 1 area_light x, z, 5, 5 }
plane { y, -1 pigment { checker rgb 0.1 rgb 0.9 } finish { reflection 0.3 } }
sphere { 0, 1 pigment { rgbf <0.9, 0.6, 0.3, 0.7> } finish { reflection 0.3 } interior { ior 1.5 } }
